/**
 * @module Guarded keys against the client's identity and PIN, the NATS store, one approver, and two of five nodes. With those
 * two, one share from another node would complete a signature, so each of the other three must refuse. Two nodes could
 * reconstruct the P-256 key, which is here only for the refusals.
 */
import { randomBytes } from "node:crypto";
import { expect } from "chai";
import { bundleTypes, deletionData, signedDataOf } from "../../../src/keys/ceremony/bundle.js";
import { statementId } from "../../../src/keys/ceremony/statement-text.js";
import type { HsmClient, KeyInfo } from "../../../src/client/index.js";
import { requestBody } from "../../../src/client/redeal/plan.js";
import { statementWith } from "../../../src/keys/guard-record.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { requestFor, rrset, type Algorithm } from "../../keys/limited-requests.js";
import { failure } from "../../support/errors.js";
import { eventually } from "../../support/eventually.js";
import { timeFromNow } from "../../support/ids.js";
import { sshSignerOf } from "../../support/ssh-signer.js";
import { procedure } from "../../support/steps.js";
import { approveAll } from "../../support/new-nodes.js";
import {
  ann,
  approved,
  ben,
  ceremonyFor,
  firstTerms,
  guardKey,
  holdCeremony,
  shownGuard,
  signRrset,
  type Ceremony,
} from "./guarded-key.js";
import { Intruder, shareFiles } from "./intruder.js";

const [honest, compromised] = [
  ["n1", "n2", "n3"],
  ["n4", "n5"],
];
const mallory = sshSignerOf("mallory");
const unapproved = "no statement in force";

/** RRSIG data that differs from the approved data in one respect. */
function variantsOf({ statement, bundle, ksk, zsk }: Ceremony): Buffer[] {
  const { DNSKEY, CDNSKEY } = bundleTypes;
  // A key tag is a sum of 16-bit words, so their order does not matter.
  const sameTag = Buffer.concat([zsk.subarray(0, 4), zsk.subarray(6), zsk.subarray(4, 6)]);
  return [
    ...[[ksk, zsk, sameTag], [ksk], [zsk], [ksk, sameTag]].map((records) =>
      signedDataOf(statement, bundle, DNSKEY, records),
    ),
    ...[...deletionData].map(([type, record]) => signedDataOf(statement, bundle, type, [record])),
    signedDataOf(statement, bundle, CDNSKEY, [zsk]),
    ...(["ttl", "inception", "expiration"] as const).map((field) =>
      signedDataOf(statement, { ...bundle, [field]: bundle[field] + 1 }, DNSKEY, [ksk, zsk]),
    ),
  ];
}

describe("guarded keys, when an attacker controls every client, the NATS server and two of five nodes,", function () {
  this.timeout(600_000);
  const step = procedure();
  const approving = new AbortController();
  const keys = new Map<Algorithm, KeyInfo>();
  let cluster: TestCluster;
  let client: HsmClient;
  let intruder: Intruder;
  let key: KeyInfo;
  let shares: string[][];
  let valid: Ceremony;
  let vetoed: Ceremony;
  /** Keys without a guard, one for each history. */
  const controls: KeyInfo[] = [];

  before(async () => {
    cluster = await TestCluster.start({ daemon: false });
    intruder = new Intruder(cluster);
    client = await cluster.client();
    for (const [number, algorithm] of [
      [8, "rsa"],
      [13, "p256"],
      [15, "ed25519"],
    ] as const) {
      const size = algorithm === "rsa" ? { modulusBits: 1024 } : {};
      keys.set(
        number,
        await client.generateKey({
          token: "dns",
          label: algorithm,
          algorithm,
          ...size,
          locked: true,
        }),
      );
    }
    for (const label of ["one", "two"])
      controls.push(await client.generateKey({ token: "dns", label, algorithm: "ed25519" }));
    // Even administrators who approve every redeal must not be able to move the key.
    void approveAll(cluster, honest, approving.signal);
  });
  after(async () => {
    approving.abort();
    await client.close();
    await intruder.close();
    await cluster.close();
  });

  async function restart(meanwhile: () => Promise<unknown>): Promise<void> {
    await client.close();
    await meanwhile();
    await cluster.up();
    client = await cluster.client();
  }
  const takeOverNodes = (): Promise<unknown> =>
    Promise.all(compromised.map((node) => cluster.kill(node)));
  const refuses = async ({ data }: Ceremony, reason: string): Promise<void> =>
    intruder.expectRefusal(await intruder.recordOf(key), honest, requestFor(8, data), reason);
  const submit = (text: string, approvals: readonly string[]): Promise<string> =>
    intruder
      .recordOf(key)
      .then(({ hash: proposal }) =>
        intruder.publish("c1", key, { type: "statement-submitted", proposal, text, approvals }),
      );

  /** The key's delay is 0, so only the missing approvals stand in the way. */
  async function forgeGuards(reason: string): Promise<void> {
    for (const isRecovery of [false, true]) {
      const text = await client.draftGuard({
        ...firstTerms,
        keyId: key.keyId,
        approvers: [mallory],
        quorum: 1,
        isRecovery,
      });
      const [id, proposal] = [
        statementId(text),
        await submit(text, approved(text, [mallory, ann]).approvals),
      ];
      for (const node of [...compromised, ...compromised])
        for (const type of ["guard-confirmed", "guard-bound"])
          await intruder.publish(node, key, { type, proposal, statement: id });
      for (const node of isRecovery ? honest : [])
        expect(await shownGuard(cluster, node, text)).to.include({
          needsApproval: true,
          secondsLeft: 0,
        });
      const own = ceremonyFor({ ...key, guard: { ...key.guard!, id } });
      await submit(own.text, [mallory.sign(own.text)]);
      await refuses(own, reason);
      if (isRecovery)
        expect(statementWith(await intruder.recordOf(key), id)).to.deep.include({
          state: "pending",
          confirmed: compromised,
        });
    }
  }

  /** Returns how the rules have ended each request. */
  async function forgeMoves(plain: KeyInfo): Promise<(string | undefined)[]> {
    const { member, sender } = await intruder.as("c1");
    const { hash: proposal } = (await intruder.recordOf(key)).dealing;
    const attempt = { proposal, dealers: [3, 4, 5], expires: timeFromNow(60_000) };
    const hashes: string[] = [];
    for (const sealingKey of [undefined, randomBytes(32).fill(1, 31).toString("base64url")]) {
      const terms = {
        keyId: key.keyId,
        base: proposal,
        nodes: ["n3", "n4", "n5"],
        threshold: 3,
        lost: [],
        sealingKey,
      };
      const redeal = await intruder.publish(
        "c1",
        key,
        requestBody(member.cluster, "c1", terms, "theft", 600_000),
      );
      for (const node of compromised)
        await intruder.publish(node, key, { type: "redeal-approved", proposal: redeal });
      await intruder.publish("c1", key, {
        type: "joint-proposed",
        ...attempt,
        redeal,
        guard: key.guard?.id,
      });
      hashes.push(redeal);
    }
    for (const type of ["refresh-proposed", "joint-proposed"])
      hashes.push(await intruder.publish("c1", key, { type, ...attempt }));
    const { changes } = await intruder.recordOf(key);
    // A redeal of a key without a guard takes the same path, and shows that the nodes have had time for it.
    const [control] = await client.redealKeys({
      wishes: [{ keyId: plain.keyId, nodes: honest, threshold: 3 }],
      lost: compromised,
      reason: "control",
    });
    expect(control?.failure).to.equal(undefined);
    const steps = (await sender.events(key.keyId)).filter(
      (one) =>
        "node" in one &&
        honest.includes(one.node) &&
        "proposal" in one &&
        hashes.includes(one.proposal),
    );
    expect(
      steps.map(({ type }) => type).filter((type) => !/-(refused|vetoed|seen)$/.test(type)),
    ).to.deep.equal([]);
    return hashes.map(
      (hash) => (changes.find((one) => one.hash === hash) ?? expect.fail("malformed request")).end,
    );
  }

  async function destroy(): Promise<void> {
    await client.destroyKey(key.keyId, { waitMs: 0 });
    await eventually("the nodes' answers", async () => {
      const { scheduled } = await client.destroyKey(key.keyId, { waitMs: 0 });
      return honest.every((node) =>
        scheduled.some((one) => one.node === node && one.until === undefined),
      );
    });
    expect(await shareFiles(cluster, honest, key)).to.deep.equal(shares);
  }

  step("sign nothing while they are locked", async () => {
    for (const [number, one] of keys)
      await intruder.expectRefusal(
        await intruder.recordOf(one),
        honest,
        requestFor(number, rrset(number)),
        "locked",
      );
    await restart(() => intruder.saveStore("unguarded"));
    await Promise.all(
      [...keys].map(async ([number, one]) =>
        keys.set(number, await guardKey(cluster, client, one, { delay: 0 })),
      ),
    );
    key = keys.get(8)!;
    shares = await shareFiles(cluster, honest, key);
    expect(shares.flat()).to.have.lengthOf(3);
  });

  step("still obey a veto that was removed from the stream", async () => {
    [valid, vetoed] = [await holdCeremony(client, key), await holdCeremony(client, key)];
    await restart(() => intruder.saveStore("guarded"));
    const { text } = vetoed;
    expect(
      await client.vetoStatement({ text, veto: ben.sign(text, "thsm-veto") }),
    ).to.not.have.property("awaits");
    await refuses(vetoed, unapproved);
    await restart(() => intruder.replaceStore("guarded"));
    expect(statementWith(await intruder.recordOf(key), statementId(text))?.state).to.equal(
      "in-force",
    );
    await refuses(vetoed, unapproved);
  });

  step(
    "sign approved RRsets with two nodes down, but refuse an added, missing or substituted key, a CDS delete record and another validity period",
    async () => {
      await takeOverNodes();
      for (const [number, one] of keys) {
        const [ceremony, record] = [await holdCeremony(client, one), await intruder.recordOf(one)];
        for (const data of variantsOf(ceremony))
          await intruder.expectRefusal(
            record,
            honest,
            requestFor(number, ceremony.data, data),
            unapproved,
          );
        await intruder.expectRefusal(record, honest, requestFor(number, rrset(number)), "type A");
      }
    },
  );

  step("refuse to sign a bare digest, in every kind of request", async () => {
    const [record, good] = [await intruder.recordOf(key), requestFor(8, valid.data)];
    for (const { kind } of await intruder.ask(record, honest, good))
      expect(kind).to.not.equal("refusal");
    const { preimages: _, ...digest } = requestFor(8, ceremonyFor(key).data);
    for (const kind of ["sign", "explain", "test"] as const)
      for (const fields of [digest, { ...good, ...digest }])
        for (const answer of await intruder.ask(record, honest, { ...fields, kind }))
          expect(answer.kind).to.equal("refusal");
  });

  step("accept no statement or guard without its approvals", async () => {
    const own = ceremonyFor(key);
    const { text } = own;
    for (const second of [
      ann.sign(text),
      mallory.sign(text),
      ben.sign(text, "thsm-veto"),
      ben.sign(valid.text),
    ])
      await submit(text, [ann.sign(text), second]);
    await refuses(own, unapproved);
    await forgeGuards(unapproved);
  });

  step(
    "cannot be redealt, reshared or refreshed by a request that bypasses the guard",
    async () => {
      const wishes = [{ keyId: key.keyId, nodes: honest, threshold: 3 }];
      await failure(
        client.redealKeys({ wishes, lost: compromised, reason: "theft" }),
        "ERR_REFUSED_BY_POLICY",
      );
      for (const end of await forgeMoves(controls[0]!)) expect(end).to.include("guard");
    },
  );

  step(
    "keep their shares when a client destroys them, although the nodes have no deletion delay",
    async () => {
      await destroy();
      const { hash: proposal, lastDecision: after } = await intruder.recordOf(key);
      await intruder.publish("c1", key, { type: "revived", proposal, after });
      await signRrset(client, key, valid.data);
    },
  );

  step(
    "refuse unapproved requests even on a stream that was rolled back to before the guard was set",
    async () => {
      await restart(() => intruder.replaceStore("unguarded"));
      await takeOverNodes();
      const plain = controls[1]!;
      await refuses(valid, "does not show the guard");
      await forgeGuards("does not show the guard");
      // The rules allow this resharing, so only the nodes' disks forbid it.
      expect((await forgeMoves(plain))[0] ?? "").to.not.include("guard");
      await client.destroyKey(key.keyId, { waitMs: 0 });
      await client.destroyKey(plain.keyId, { waitMs: 60_000 });
      expect((await shareFiles(cluster, honest, plain)).flat()).to.deep.equal([]);
      expect(await shareFiles(cluster, honest, key)).to.deep.equal(shares);
    },
  );

  step(
    "sign approved RRsets again once the rolled-back stream has the guard again, and still obey the earlier veto",
    async () => {
      await restart(() => intruder.replaceStore("guarded"));
      await takeOverNodes();
      await signRrset(client, key, valid.data);
      await refuses(vetoed, unapproved);
    },
  );
});
