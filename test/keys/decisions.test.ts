/** @module A client's decision on a key cannot be replayed, and keeps its meaning when the token's clients change. */
import { expect } from "chai";
import type { Bus } from "../../src/client/bus.js";
import { resultOf } from "../../src/client/keys/destroy.js";
import { endSessionKey, makePermanent } from "../../src/client/keys/session-keys.js";
import type { KeyRecord } from "../../src/keys/key-record.js";
import { KeyTracker } from "../../src/keys/key-tracker.js";
import { HsmError } from "../../src/base/errors.js";
import { signMessage, type StoredMessage } from "../../src/streams/wire/envelope.js";
import { reasonAfter, settingsKey, type NodeSettings } from "../../src/streams/wire/erasures.js";
import { neverEnds, type KeyProposed } from "../../src/streams/wire/key-attributes.js";
import { failure } from "../support/errors.js";
import { examples } from "../streams/examples.js";
import { cluster, keyOf, say } from "./members.js";

const keyId = String(examples["proposed"]?.body["key"]);
const start = Date.parse(String(examples["proposed"]?.body["time"]));
const at = (ms: number): string => new Date(start + ms).toISOString();
const proposed = say("alice", { ...examples["proposed"]?.body });
const proposal = proposed.hash;
const byClient = (type: string, client: string, more: object = {}): StoredMessage =>
  say(client, { ...examples[type]?.body, proposal, client, ...more });
const byNode = (type: string, party: number, more: object = { party }): StoredMessage =>
  say(`n${party}`, { ...examples[type]?.body, proposal, node: `n${party}`, ...more });
const accepted = [1, 2, 3].map((party) => byNode("accepted", party));
const active = [proposed, ...accepted, byClient("activated", "alice")];

/** The reader's cluster.toml always has alice and bob in the token. */
function announce(nodes: readonly string[], n: number, ...clients: string[]): StoredMessage[] {
  const { subject = "", body } = examples["node-settings"] ?? {};
  const members = clients.map((client) => `zones/${client}`);
  return nodes.map((node) => {
    const message = signMessage(keyOf(node), "THSM_KEY", subject, { ...body, node, n, members });
    return Object.assign(message, { seq: 0, time: at(0) });
  });
}
const all = ["n1", "n2", "n3", "n4"];

function after(...messages: readonly StoredMessage[]): KeyRecord {
  const lives = new KeyTracker(cluster);
  for (const message of messages) {
    try {
      lives.apply(message);
    } catch (error) {
      if (!(error instanceof HsmError) || error.code === "ERR_INVALID_MESSAGE") throw error;
    }
  }
  const record = lives.get(keyId);
  if (record === undefined) throw new TypeError("no key");
  return record;
}

describe("the record that an application has deleted a key", () => {
  const letGo = byClient("let-go", "alice");
  const keptBy = (client: string, ms: number) => byClient("kept", client, { time: at(ms) });
  function isRecorded(...events: readonly StoredMessage[]): boolean {
    const lives = new KeyTracker(cluster);
    for (const message of [...announce(all, 1, "alice", "bob"), ...active, ...events])
      lives.apply(message);
    return lives.times.deleted.has(keyId);
  }

  it("outlives the cancellations of several daemons, but not a client's second one", () => {
    expect(isRecorded(letGo, keptBy("bob", 1), keptBy("alice", 1))).to.equal(true);
    expect(isRecorded(letGo, keptBy("bob", 1), keptBy("bob", 2))).to.equal(false);
  });

  it("outlives a daemon's cancellation of a repeated deletion", () => {
    const again = byClient("let-go", "alice", { time: at(2) });
    expect(isRecorded(letGo, keptBy("bob", 1), again, keptBy("bob", 3))).to.equal(true);
  });
});

describe("the subject reserved for the nodes' settings announcements", () => {
  it("cannot be used as the id of a new key", () => {
    const event = { ...examples["proposed"]?.body, key: settingsKey } as KeyProposed;
    expect(new KeyTracker(cluster).judge(event, "")).to.include({ code: "ERR_CONFLICT" });
  });
});

describe("the limit on a node's announcements of its settings in THSM_KEY", () => {
  const { body } = examples["node-settings"] ?? {};
  const settings = (node: string, n: number, members: string[]) =>
    ({ ...body, node, n, members }) as NodeSettings;

  it("refuses announcements beyond the limit, and only from the flooding node", () => {
    const lives = new KeyTracker(cluster);
    const isTaken = (event: NodeSettings): boolean => lives.judge(event, "") === undefined;
    const short = Array.from({ length: 2100 }, (_, n) => settings("n1", n, ["zones/alice"]));
    expect(short.filter(isTaken)).to.have.lengthOf(2000);
    const long = Array.from({ length: 10 }, (_, n) =>
      settings(
        "n2",
        n,
        Array.from({ length: 7000 }, (__, i) => `t${n}/c${i}`),
      ),
    );
    expect(long.filter(isTaken)).to.have.lengthOf(4);
    expect(lives.settingsOf("n2")).to.equal(long[3]);
    expect(isTaken(settings("n3", 1, ["zones/alice"]))).to.equal(true);
  });

  it("accepts 50 announcements of about 2,000 token members if each changes only one member", () => {
    const lives = new KeyTracker(cluster);
    const members = Array.from({ length: 2000 }, (_, i) => `zones/c${i}`);
    for (let n = 0; n < 50; n++) lives.judge(settings("n1", n, members.slice(n)), "");
    expect(lives.settingsOf("n1")?.n).to.equal(49);
  });
});

describe("a client's decision to destroy, keep or revive a key:", () => {
  const letGo = byClient("let-go", "bob");
  const kept = byClient("kept", "alice");
  const destroyed = byClient("destroyed", "bob");
  const revived = byClient("revived", "alice", { after: destroyed.hash });

  it("a decision that is stored twice takes effect only at its first position in the stream", () => {
    expect(after(...active, letGo, kept, letGo).ends).to.equal(undefined);
    expect(after(...active, destroyed, revived, destroyed).state).to.equal("active");
    const [one, two] = ["one", "two"].map((label) => byClient("relabelled", "bob", { label }));
    expect(after(...active, one!, two!, one!).label).to.equal("two");
    // It was refused there, because the key was not active yet.
    expect(after(proposed, destroyed, ...active.slice(1), destroyed).state).to.equal("active");
  });

  it("a destruction that cites a scheduled deletion takes effect only if that deletion is still the latest decision", () => {
    const due = byClient("destroyed", "bob", { reason: reasonAfter(letGo.hash, "it was let go") });
    expect(after(...active, letGo, due).state).to.equal("destroyed");
    expect(after(...active, letGo, kept, due).state).to.equal("active");
    expect(after(...active, due).state).to.equal("active");
  });

  it("a scheduled deletion is void if NATS stores it only after the later cancellation", () => {
    const later = byClient("kept", "alice", { time: at(1000) });
    expect(after(...active, later, letGo).ends).to.equal(undefined);
    const again = byClient("let-go", "bob", { time: at(1000) });
    expect([...after(...active, later, again).letGo]).to.deep.equal(["bob"]);
  });

  it("a decision stays valid after its client has left the token, and that client's later decisions are ignored", () => {
    const before = [...announce(all, 1, "bob", "eve"), ...active, letGo, byClient("kept", "eve")];
    const left = [...before, ...announce(all, 2, "bob")];
    expect(after(...left).ends).to.equal(undefined);
    expect(after(...left, byClient("destroyed", "eve")).state).to.equal("active");
    // Anyone can store the earlier announcements again.
    const replayed = [...left, ...announce(all, 1, "bob", "eve"), byClient("destroyed", "eve")];
    expect(after(...replayed).state).to.equal("active");
  });

  it("a decision by a client outside the token stays void after that client has joined the token", () => {
    const joined = [
      ...announce(all, 1, "alice"),
      ...active,
      destroyed,
      ...announce(all, 2, "alice", "bob"),
    ];
    expect(after(...joined, destroyed).state).to.equal("active");
    expect(after(...joined, byClient("destroyed", "bob", { time: at(1) })).state).to.equal(
      "destroyed",
    );
  });

  it("a decision from before the nodes announced token members counts only if their first announcement lists the client", () => {
    const old = [...active, byClient("relabelled", "eve", { label: "new" })];
    expect(after(...old).label).to.not.equal("new");
    const upgraded = [...old, ...announce(all, 1, "bob", "eve"), ...announce(all, 2, "bob")];
    expect(after(...upgraded).label).to.equal("new");
    expect(after(...active, destroyed, ...announce(all, 1, "alice")).state).to.equal("active");
  });

  it("a cancelled deletion stays cancelled even if the client left the token before an upgrade", () => {
    const upgraded = announce(all, 1, "bob");
    expect(after(...active, letGo, kept, ...upgraded).ends).to.equal(undefined);
    expect(after(...active, letGo, ...upgraded, kept).ends).to.not.equal(undefined);
  });

  it("if a node of an earlier release erases its share although the deletion was cancelled, the key stays active without that holder", () => {
    const due = byClient("destroyed", "bob", { reason: reasonAfter(letGo.hash, "it was let go") });
    const record = after(...active, letGo, kept, due, byNode("erased", 1));
    expect([record.state, record.dealing.holders]).to.deep.equal(["active", [2, 3]]);
  });

  it("a client gains or loses the right to destroy a key only once k of the key's nodes announce the token's new members", () => {
    const history = [...announce(all, 1, "alice"), ...active];
    const by = (client: string, ...changes: StoredMessage[]): string =>
      after(...history, ...changes, byClient("destroyed", client)).state;
    expect(by("eve", ...announce(["n1", "n4"], 2, "eve"))).to.equal("active");
    expect(by("eve", ...announce(["n1", "n2"], 2, "eve"))).to.equal("destroyed");
    expect(by("alice", ...announce(["n1"], 2))).to.equal("destroyed");
    expect(by("alice", ...announce(["n1", "n2"], 2))).to.equal("active");
  });

  it("a former client's past signatures and PKCS#11 objects stay valid, but its later ones are invalid", () => {
    const lives = new KeyTracker(cluster);
    for (const message of [...announce(all, 10, "alice", "eve"), ...active]) lives.apply(message);
    expect(lives.mayUse("eve", "zones")).to.equal(true);
    const left = [...announce(all, 20, "alice"), ...announce(["n1"], 30, "alice", "mallory")];
    for (const message of left) lives.apply(message);
    expect(lives.mayUse("eve", "zones")).to.equal(false);
    const served = (client: string, n: number): boolean =>
      lives.wasServedRightly(client, lives.get(keyId)!, "n1", n);
    expect([served("eve", 15), served("eve", 25), served("mallory", 35)]).to.deep.equal([
      true,
      false,
      false,
    ]);
  });

  it("a revival makes the key active, and clears the recorded reasons for the destruction", () => {
    const record = after(...active, letGo, byClient("public-removed", "bob"), destroyed, revived);
    expect(record).to.include({ state: "active", ends: undefined, isPublicRemoved: false });
    expect(record.letGo.size).to.equal(0);
    const outsider = byClient("revived", "eve", { after: destroyed.hash });
    expect(after(...active, destroyed, outsider).state).to.equal("destroyed");
  });

  it("a revived key loses the holders that have erased their shares, even if a receipt comes late, and stays destroyed if too few remain", () => {
    const [first, second] = [byNode("erased", 1), byNode("erased", 2)];
    expect(after(...active, destroyed, first, revived).dealing.holders).to.deep.equal([2, 3]);
    expect(after(...active, destroyed, revived, first).dealing.holders).to.deep.equal([2, 3]);
    expect(after(...active, destroyed, first, second, revived).state).to.equal("destroyed");
  });

  it("a destruction reports until when k nodes keep their shares", () => {
    const scheduled = [100, 300, 200].map((seconds, i) =>
      byNode("erasure-scheduled", i + 1, { id: destroyed.hash, seconds }),
    );
    expect(resultOf(after(...active, destroyed, ...scheduled))).to.deep.include({
      pending: ["n1", "n2", "n3"],
      beyondRecovery: false,
      isRevivable: true,
      revivableUntil: at(200_000),
    });
  });
});

describe("a session key that is made permanent", () => {
  const owner = `${"a".repeat(32)}.1`;
  const bound = byClient("bound", "alice", { owner, ends: at(3_600_000) });
  const copied = byClient("bound", "alice", { owner, ends: neverEnds });
  const session = [proposed, bound, ...active.slice(1)];
  const byRelease = byClient("destroyed", "alice", { reason: undefined });

  /** The stream stores `first` between the client's view of the key and its first event. */
  function busWith(first: readonly StoredMessage[]) {
    const history = [...session, ...first];
    const bus = {
      identity: { require: () => keyOf("alice") },
      publisher: {
        publish: async (one: StoredMessage) =>
          void history.push(Object.assign(one, { seq: 0, time: at(0) })),
      },
      keys: {
        record: () => after(...history),
        catchUp: async () => undefined,
        requireMayDecide: () => undefined,
      },
      client: "alice",
    } as unknown as Bus;
    return { bus, history };
  }

  it("survives the end of its session, although the session still considers it a session key", async () => {
    const { bus, history } = busWith([copied]);
    expect(await endSessionKey(bus, after(...session), owner, {})).to.equal(false);
    expect(await endSessionKey(bus, after(...history), owner, {})).to.equal(false);
    expect(after(...history)).to.include({ state: "active", owner: undefined });
  });

  it("differs from a session key with an extended lease, which is still destroyed when its session ends", async () => {
    const { bus, history } = busWith([byClient("bound", "alice", { owner, ends: at(7_200_000) })]);
    expect(await endSessionKey(bus, after(...session), owner, {})).to.equal(true);
    expect(after(...history).state).to.equal("destroyed");
  });

  it("is not reported as permanent if its destruction is stored first", async () => {
    const { bus } = busWith([byRelease]);
    await failure(makePermanent(bus, after(...session), {}, {}), "ERR_KEY_NOT_ACTIVE");
  });

  it("is reported as permanent once NATS has stored the change", async () => {
    const { bus, history } = busWith([]);
    await makePermanent(bus, after(...session), {}, {});
    expect(after(...history)).to.include({ state: "active", owner: undefined });
  });

  it("stays active when a client of release 0.2.0 destroys it as an expired session key, but records the shares that nodes then erase", () => {
    const lease = byClient("destroyed", "bob", { reason: "its program's session is over" });
    const record = after(...session, copied, byRelease, lease, byNode("erased", 1));
    expect(record.state).to.equal("active");
    expect([...record.dealing.erased]).to.deep.equal([1]);
    const revival = byClient("revived", "alice", { after: byRelease.hash });
    expect(after(...session, byRelease, revival, lease).state).to.equal("active");
  });

  it("can still be destroyed explicitly, and release 0.2.0 can still destroy other keys", () => {
    const wanted = byClient("destroyed", "bob", { reason: reasonAfter(copied.hash, "on request") });
    expect(after(...session, copied, byRelease, wanted).state).to.equal("destroyed");
    expect(after(...session, byRelease).state).to.equal("destroyed");
    expect(after(...active, byRelease).state).to.equal("destroyed");
  });
});
