/** @module Custodians beside the holders of a key, by the rules that nodes, clients and auditors apply. */
import { expect } from "chai";
import { custodianOf, type CustodianKey } from "../../src/keys/custodians/custodian-key.js";
import { presentBackup, recordOfBackup } from "../../src/keys/backups.js";
import { exposuresOf, rehearsedReason } from "../../src/keys/exposure.js";
import { oneHistory } from "../../src/keys/histories.js";
import type { KeyRecord } from "../../src/keys/key-record.js";
import { KeyTracker } from "../../src/keys/key-tracker.js";
import type { HsmErrorCode } from "../../src/base/errors.js";
import type { StoredMessage } from "../../src/streams/wire/envelope.js";
import { examples } from "../streams/examples.js";
import { failure } from "../support/errors.js";
import { cluster, keyOf, say } from "./members.js";

const keyId = String(examples["proposed"]?.body["key"]);
const start = Date.parse(String(examples["proposed"]?.body["time"]));
const expires = new Date(start + 60_000).toISOString();
const bodyOf = (type: string, more: object = {}): object => ({ ...examples[type]?.body, ...more });
const byNode = (type: string, node: string, proposal: string, more: object = {}): StoredMessage =>
  say(node, bodyOf(type, { proposal, node, ...more }));
const byClient = (type: string, proposal: string, more: object = {}, client = "alice") =>
  say(client, bodyOf(type, { proposal, client, ...more }));

function after(...messages: readonly StoredMessage[]): KeyRecord {
  const lives = new KeyTracker(cluster);
  for (const message of messages) lives.apply(message);
  const record = lives.get(keyId);
  if (record === undefined) throw new TypeError("no key");
  return record;
}
const refused = (code: HsmErrorCode, before: readonly StoredMessage[], one: StoredMessage) =>
  failure(() => after(...before, one), code);

describe("the rules for a key's custodians and backups", () => {
  let people: CustodianKey[];
  let guard: object;

  /** n1, n2 and n3 hold the key, and two of them sign. */
  const first = say("alice", bodyOf("proposed"));
  const accepted = ["n1", "n2", "n3"].map((node, i) =>
    byNode("accepted", node, first.hash, { party: i + 1 }),
  );
  const activated = byClient("activated", first.hash);
  const backup = "cd".repeat(32);
  const backedUp = (more: object = {}, proposal = first.hash, client = "alice"): StoredMessage =>
    byClient("backed-up", proposal, { ...guard, backup, ...more }, client);

  before(async () => {
    people = await Promise.all(
      ["anna", "bert", "carla"].map((name, i) => custodianOf(name, Buffer.alloc(32, 50 + i))),
    );
    guard = {
      custodians: people.map(({ name }) => name),
      custodianKeys: people.map(({ key }) => key),
      opening: 2,
    };
  });

  const wishFor = (base: string, more: object): StoredMessage => {
    const parties = ["n1", "n3", "n4"];
    const identities = parties.map((node) => keyOf(node).publicKey.text);
    const none = { custodians: undefined, custodianKeys: undefined, opening: undefined };
    const terms = { parties, identities, threshold: 2, lost: undefined, expires };
    return byClient("redeal-wished", base, { ...terms, ...none, restores: undefined, ...more });
  };
  const dealtFor = (redealRequest: StoredMessage, epoch = 1): StoredMessage => {
    const parties = ["n1", "n3", "n4"];
    const record = { epoch, parties, minimum: 3, verificationKeys: parties.map(() => "AQAB") };
    return say("alice", bodyOf("redealt", { ...record, redeal: redealRequest.hash }));
  };
  const custodianApproval = (
    redealRequest: StoredMessage,
    who = 0,
    more: object = {},
  ): StoredMessage => {
    const one = people[who];
    const approval = {
      custodian: one?.key,
      signature: one?.signApproval(redealRequest.hash),
      ...more,
    };
    return byClient("redeal-vouched", redealRequest.hash, approval);
  };

  it("let only a new key's dealer record its custodians, and only before the key is active", async () => {
    expect(presentBackup(after(first, backedUp()))).to.equal(undefined);
    const record = after(first, backedUp(), ...accepted, activated);
    expect(presentBackup(record)).to.deep.include({ hash: backup, opening: 2 });
    await refused("ERR_CONFLICT", [first, ...accepted, activated], backedUp());
    await refused("ERR_UNKNOWN_SENDER", [first], backedUp({}, first.hash, "bob"));
    await refused("ERR_UNKNOWN_KEY", [first], backedUp({}, "ef".repeat(32)));
    await refused("ERR_CONFLICT", [first, backedUp()], backedUp({ backup: "ef".repeat(32) }));
    await refused("ERR_CONFLICT", [first], backedUp({ opening: 4 }));
    await refused("ERR_CONFLICT", [first], backedUp({ custodians: ["anna", "bert"] }));
  });

  const exposures = (...messages: StoredMessage[]): string[] =>
    exposuresOf(after(first, backedUp(), ...accepted, activated, ...messages)).map(
      ({ kind, client, isCertain }) => `${kind} ${client}${isCertain ? "" : "?"}`,
    );

  it("count a key as exposed to a client once the custodians answer that client's restore or rehearsal", () => {
    const request = wishFor(first.hash, { restores: backup });
    const answers = [0, 1].map((who) => custodianApproval(request, who));
    const end = byClient("redeal-ended", request.hash, { reason: rehearsedReason });
    expect(exposures(request, end)).to.deep.equal(["dealt alice"]);
    expect(exposures(request, ...answers.slice(1))).to.deep.equal([
      "dealt alice",
      "restored alice?",
    ]);
    expect(exposures(request, ...answers, end)).to.deep.equal(["dealt alice", "rehearsed alice"]);
  });

  it("count a key as possibly exposed to a dealer that adds custodians once enough shares are released, even if the dealer cancels", () => {
    const request = wishFor(first.hash, guard);
    const approvals = ["n1", "n2", "n3"].map((node) =>
      byNode("redeal-approved", node, request.hash),
    );
    const cancelledAfter = (...nodes: string[]): string[] =>
      exposures(
        request,
        ...approvals,
        ...nodes.map((node) => byNode("redeal-released", node, request.hash)),
        byClient("redeal-ended", request.hash),
      );
    expect(cancelledAfter("n1")).to.deep.equal(["dealt alice"]);
    expect(cancelledAfter("n1", "n2")).to.deep.equal(["dealt alice", "redealt alice?"]);
  });

  it("match a backup to its original or restored key, not to a failed restore or to another token's key that lists it", () => {
    const active = after(first, backedUp(), ...accepted, activated);
    const destroyed: KeyRecord = { ...active, state: "destroyed" };
    const failed: KeyRecord = { ...after(first, backedUp()), keyId: "failed", state: "abandoned" };
    const restored: KeyRecord = { ...active, keyId: "restored" };
    const proposal = Object.assign({}, active.proposal, { token: "foreign" });
    const foreign: KeyRecord = { ...active, keyId: "foreign", proposal };
    const chosen = (...records: KeyRecord[]): string | undefined =>
      recordOfBackup(records, { hash: backup, keyId }, (token) => token !== "foreign")?.keyId;
    expect(chosen(failed, destroyed)).to.equal(keyId);
    expect(chosen(foreign, destroyed)).to.equal(keyId);
    expect(chosen(failed, restored, destroyed)).to.equal("restored");
    // After the loss of the streams, the file is on no record, and --as-new takes it.
    expect(chosen(failed, foreign)).to.equal(undefined);
    // Any client can propose the file's key id after the loss of the streams.
    expect(chosen({ ...failed, keyId })).to.equal(undefined);
    // A client and a node can activate a newer record that lists the file.
    expect(chosen(restored, { ...restored, keyId })).to.equal(keyId);
  });

  it("add custodians to an existing key only if all its holders approve exactly those custodians", async () => {
    const made = [first, ...accepted, activated];
    const redealRequest = wishFor(first.hash, guard);
    const approvals = ["n1", "n2", "n3"].map((node) =>
      byNode("redeal-approved", node, redealRequest.hash),
    );
    const releases = ["n1", "n2"].map((node) =>
      byNode("redeal-released", node, redealRequest.hash),
    );
    const [r1 = first] = releases;
    // k of them would do for other nodes.
    await refused("ERR_CONFLICT", [...made, redealRequest, ...approvals.slice(0, 2)], r1);
    const dealt = dealtFor(redealRequest);
    const before = [...made, redealRequest, ...approvals, ...releases, dealt];
    const [anna = "", ...rest] = people.map(({ key }) => key);
    const others = { custodianKeys: [...rest, anna] };
    await refused("ERR_CONFLICT", before, backedUp(others, dealt.hash));
    expect(after(...before, backedUp({}, dealt.hash)).backups).to.have.length(1);
    // A wish that said nothing of custodians gives them nothing.
    const plain = wishFor(first.hash, {});
    const silent = ["n1", "n2"].flatMap((node) => byNode("redeal-approved", node, plain.hash));
    const given = ["n1", "n2"].map((node) => byNode("redeal-released", node, plain.hash));
    const next = dealtFor(plain);
    const quiet = [...made, plain, ...silent, ...given, next];
    await refused("ERR_CONFLICT", quiet, backedUp({}, next.hash));
  });

  it("refuse to record a backup for an unapproved redeal, and to restore from the backup of a cancelled redeal", async () => {
    const made = [first, ...accepted, activated];
    const redealRequest = wishFor(first.hash, guard);
    const ended = byClient("redeal-ended", redealRequest.hash);
    const dealt = dealtFor(redealRequest);
    await refused(
      "ERR_UNKNOWN_KEY",
      [...made, redealRequest, ended, dealt],
      backedUp({}, dealt.hash),
    );

    // Approved, and given up before it signed: then the key has no such backup.
    const approval = ["approved", "released"].flatMap((step) =>
      ["n1", "n2", "n3"].map((node) => byNode(`redeal-${step}`, node, redealRequest.hash)),
    );
    const givenUp = [...made, redealRequest, ...approval, dealt, backedUp({}, dealt.hash), ended];
    expect(after(...givenUp).backups).to.have.length(1);
    await refused("ERR_CONFLICT", givenUp, wishFor(first.hash, { restores: backup }));

    const alone = { parties: ["n4"], identities: [keyOf("n4").publicKey.text], threshold: 1 };
    await refused("ERR_CONFLICT", made, wishFor(first.hash, alone));
  });

  it("require each custodian to have a different key", async () => {
    const halves = people.map(({ key }) => Buffer.from(key, "base64url"));
    const [anna = Buffer.alloc(64), bert = anna, carla = anna] = halves;
    const mixed = [
      // His signature would count as hers; he would have to be asked for her part.
      Buffer.concat([anna.subarray(0, 32), bert.subarray(32)]),
      Buffer.concat([bert.subarray(0, 32), anna.subarray(32)]),
    ];
    for (const other of mixed) {
      const custodianKeys = [anna, other, carla].map((key) => key.toString("base64url"));
      await refused("ERR_CONFLICT", [first], backedUp({ custodianKeys }));
    }
  });

  it("authorise a restore by the signatures of enough custodians, instead of the holders' approvals", async () => {
    const made = [first, backedUp(), ...accepted, activated];
    const redealRequest = wishFor(first.hash, { restores: backup, lost: ["n2"] });
    const dealt = dealtFor(redealRequest);
    await refused(
      "ERR_CONFLICT",
      [...made, redealRequest, custodianApproval(redealRequest)],
      dealt,
    );
    await refused(
      "ERR_CONFLICT",
      [...made, redealRequest, custodianApproval(redealRequest), custodianApproval(redealRequest)],
      dealt,
    );
    const both = [
      ...made,
      redealRequest,
      custodianApproval(redealRequest, 0),
      custodianApproval(redealRequest, 2),
    ];
    expect(after(...both, dealt).others).to.have.length(1);

    const other = wishFor(first.hash, { restores: backup, reason: "another" });
    const signature = people[0]?.signApproval(other.hash);
    await refused(
      "ERR_CONFLICT",
      [...made, redealRequest],
      custodianApproval(redealRequest, 0, { signature }),
    );
    const stranger = await custodianOf("anna", Buffer.alloc(32, 9));
    const approval = {
      custodian: stranger.key,
      signature: stranger.signApproval(redealRequest.hash),
    };
    await refused(
      "ERR_CONFLICT",
      [...made, redealRequest],
      custodianApproval(redealRequest, 0, approval),
    );
    // No holder is asked, and none can refuse: a thief would.
    for (const type of ["redeal-approved", "redeal-released", "redeal-vetoed"]) {
      await refused("ERR_CONFLICT", both, byNode(type, "n1", redealRequest.hash));
    }
  });

  it("let a destroyed key be revived while k nodes keep its old shares, even if the shares of a later restore were erased", async () => {
    const request = wishFor(first.hash, { restores: backup, lost: ["n2"] });
    const dealt = dealtFor(request);
    const reports = (type: string): StoredMessage[] =>
      ["n1", "n3", "n4"].map((node, i) => byNode(type, node, dealt.hash, { party: i + 1 }));
    const destroyed = byClient("destroyed", first.hash);
    const ended = [first, backedUp(), ...accepted, activated].concat(
      [
        request,
        custodianApproval(request, 0),
        custodianApproval(request, 2),
        dealt,
        ...reports("redealt-accepted"),
      ],
      [byClient("redealt-activated", dealt.hash), ...reports("redealt-confirmed")],
      [destroyed, ...reports("redealt-erased")],
    );
    const keeps = (node: string): StoredMessage =>
      byNode("erasure-scheduled", node, first.hash, { id: destroyed.hash });
    const revived = byClient("revived", first.hash, { after: destroyed.hash });
    await refused("ERR_CONFLICT", [...ended, keeps("n1")], revived);
    const record = after(...ended, keeps("n1"), keeps("n2"), revived);
    expect(record.state).to.equal("active");
    expect(record.dealing).to.deep.include({ hash: first.hash, state: "active", lost: [] });
  });

  it("make a recovery choose a restore over a rolled-back redeal only if the backup was recorded before that redeal", () => {
    const completed = (request: StoredMessage, consent: StoredMessage[]): StoredMessage[] => {
      const dealt = dealtFor(request);
      const shares = ["n1", "n3", "n4"].map((node, i) =>
        byNode("redealt-accepted", node, dealt.hash, { party: i + 1 }),
      );
      return [request, ...consent, dealt, ...shares, byClient("redealt-activated", dealt.hash)];
    };
    const [redeal, restore] = [wishFor(first.hash, {}), wishFor(first.hash, { restores: backup })];
    const approvals = ["redeal-approved", "redeal-released"].flatMap((type) =>
      ["n1", "n3"].map((node) => byNode(type, node, redeal.hash)),
    );
    const made = [first, backedUp(), ...accepted, activated];
    const restored = [
      ...made,
      ...completed(restore, [custodianApproval(restore, 0), custodianApproval(restore, 2)]),
    ];
    const isRestoredAfter = (before: StoredMessage[]): boolean => {
      const log = [[...before, ...completed(redeal, approvals)], restored].flatMap((history) =>
        history.map((message, i) => ({ ...message, seq: i + 1 })),
      );
      return after(...oneHistory(cluster, log)).dealing.isRestored;
    };
    expect(isRestoredAfter(made)).to.equal(true);
    expect(isRestoredAfter(made.toSpliced(1, 1))).to.equal(false);
  });

  it("refuse a restore request that names another key's backup, or also makes another change", async () => {
    const made = [first, backedUp(), ...accepted, activated];
    await refused("ERR_CONFLICT", made, wishFor(first.hash, { restores: "ef".repeat(32) }));
    await refused("ERR_CONFLICT", made, wishFor(first.hash, { restores: backup, ...guard }));
    await refused("ERR_CONFLICT", made, wishFor(first.hash, { ...guard, opening: 4 }));
  });
});
