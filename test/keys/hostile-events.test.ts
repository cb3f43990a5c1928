/** @module Whatever JSON a member signs, no reader of THSM_KEY throws, and all agree on whether the event counts. */
import { createHash } from "node:crypto";
import { expect } from "chai";
import * as fc from "fast-check";
import { open } from "../../src/audit/checks/admit.js";
import { KeyHistory } from "../../src/audit/checks/key-history.js";
import { HsmError } from "../../src/base/errors.js";
import { oneHistory } from "../../src/keys/histories.js";
import type { KeyRecord } from "../../src/keys/key-record.js";
import { KeyTracker } from "../../src/keys/key-tracker.js";
import { planRecovery } from "../../src/keys/recovery.js";
import { silentLogger } from "../../src/base/log.js";
import { IgnoredMessages } from "../../src/node/monitoring/ignored.js";
import { KeyDirectory } from "../../src/node/keys/key-directory.js";
import { assembleMessage, type StoredMessage } from "../../src/streams/wire/envelope.js";
import { keyEventTypes } from "../../src/streams/wire/keys.js";
import { readKeyEvent } from "../../src/streams/wire/open.js";
import { examples } from "../streams/examples.js";
import { cluster, keyOf, say } from "./members.js";

type Body = Readonly<Record<string, unknown>>;

const example = (type: string): Body => examples[type]?.body ?? {};
const key = String(example("proposed")["key"]);
const elliptic = { algorithm: "later", scheme: "later" };
const unprintable = { length: { toString: 1 } };

/** The message with spaces after its JSON, signed again. */
function padded(who: string, message: StoredMessage, length: number): StoredMessage {
  const { stream, subject } = message;
  const payload = Buffer.from(Buffer.from(message.payload).toString().padEnd(length));
  const digest = createHash("sha256").update(payload).digest();
  const bytes = keyOf(who).sign(
    Buffer.concat([Buffer.from(`thsm/v1\0${stream}\0${subject}\0`), digest]),
  );
  const signature = `ed25519 ${keyOf(who).publicKey.keyId} ${Buffer.from(bytes).toString("base64url")}`;
  return { ...message, ...assembleMessage(stream, subject, payload, signature) };
}

const proposed = say("alice", { ...example("proposed"), ...elliptic });
const proposal = proposed.hash;
const accepted = (party: number): StoredMessage =>
  say(`n${party}`, { ...example("accepted"), proposal, node: `n${party}`, party });
const activated = say("alice", { ...example("activated"), proposal });
const active = [proposed, ...[1, 2, 3].map(accepted), activated];

const request = { ...example("redeal-proposed"), lost: undefined, proposal };
const requested = say("alice", { ...request, expires: "2099-01-01T00:00:00.000Z" });
const ended = say("alice", { ...example("redeal-ended"), proposal: requested.hash });
const parties = example("redeal-proposed")["parties"] as string[];
/** It claims an epoch, although its request has ended. */
const redealt = {
  ...example("proposed"),
  ...elliptic,
  type: "redealt",
  redeal: requested.hash,
  epoch: 1,
  threshold: example("redeal-proposed")["threshold"],
  parties,
  minimum: parties.length,
  verificationKeys: parties.map(() => "AQAB"),
};

/** What the rules read. Nodes skip the other events of their peers. */
function essence(record: KeyRecord | undefined): unknown {
  if (record === undefined) return undefined;
  const { dealing, others, changes, retentions: _, ...rest } = record;
  return {
    ...rest,
    dealings: [dealing, ...others].map((one) => ({ ...one, ready: 0, knowZone: 0 })),
    changes: changes.map((one) => ({ ...one, seen: 0 })),
  };
}

/** The key as a client reads it. Fails unless a node, the audit and the recovery read the same. */
function agreedKey(messages: readonly StoredMessage[]): KeyRecord | undefined {
  const client = new KeyTracker(cluster);
  const ignored = new IgnoredMessages(silentLogger);
  const node = new KeyDirectory({ cluster, node: "n1", ignored, onChange: () => undefined });
  const audit = new KeyHistory(cluster, () => undefined);
  const log = messages.map((message, index) => ({ ...message, seq: index + 1 }));
  for (const message of log) {
    try {
      client.apply(message);
    } catch (error) {
      if (!(error instanceof HsmError)) throw error;
    }
    node.apply(message);
    const [admitted] = open(cluster, "THSM_KEY", { seq: message.seq, message }).admitted ?? [];
    if (admitted?.kind === "key") audit.add(admitted);
  }
  const source = { name: "n1", messages: oneHistory(cluster, [...log, ...log]) };
  const expected = essence(client.get(key));
  expect(essence(node.find(key)?.life.record), "node").to.deep.equal(expected);
  expect(essence(audit.record(key)), "audit").to.deep.equal(expected);
  const [recovered] = planRecovery(cluster, [{ name: "n1", messages: log }], []).keys;
  expect(essence(recovered), "recovery").to.deep.equal(expected);
  expect(planRecovery(cluster, [source], []).keys[0]?.state).to.equal(recovered?.state);
  return client.get(key);
}

describe("the handling of hostile events in THSM_KEY", () => {
  it("ignores a client's record of a dealing that has a field named node, as nodes of earlier releases do", () => {
    const before = [...active, requested, ended];
    expect(agreedKey([...before, say("alice", redealt)])?.claimedEpoch).to.equal(1);
    for (const node of ["x", null]) {
      expect(agreedKey([...before, say("alice", { ...redealt, node })])?.claimedEpoch).to.equal(0);
      for (const type of ["proposed", "redealt", "refreshed"]) {
        const message = say("alice", { ...example(type), ...elliptic, node });
        expect(() => readKeyEvent(message), type).to.throw(HsmError, '"node"');
      }
    }
  });

  it("continues a recovery of the stream past an event with an unprintable field", () => {
    const poison = say("eve", { type: "ready", sealingKey: unprintable });
    expect(agreedKey([poison, ...active])?.state).to.equal("active");
  });

  it("recovers the longest event that THSM_KEY can store", () => {
    const long = padded("alice", activated, 65_410);
    expect(agreedKey([...active.slice(0, -1), long])?.state).to.equal("active");
  });

  it("ignores an event that is too long for a recovery to publish again", () => {
    const long = padded("alice", activated, 65_411);
    expect(agreedKey([...active.slice(0, -1), long])?.state).to.equal("proposed");
  });

  it("reads any signed JSON alike in nodes, clients, the audit and the recovery", async () => {
    const bodies: Body[] = Object.keys(keyEventTypes).map((type) =>
      "proposal" in example(type)
        ? { ...example(type), proposal }
        : { ...example(type), ...elliptic },
    );
    const fields = [...new Set(bodies.flatMap(Object.keys)), "operator", "__proto__", "toString"];
    const value = fc.oneof(
      fc.constantFrom<unknown>(undefined, null, "n1", 1, [], [null], unprintable, [unprintable]),
      fc.jsonValue({ maxDepth: 2 }),
    );
    const event = fc
      .oneof(fc.constantFrom(...bodies), fc.constantFrom<Body>(redealt, request))
      .chain((body) => {
        const field = fc.oneof(
          fc.constantFrom(...Object.keys(body)),
          fc.constantFrom(...fields),
          fc.constantFrom("node", "client", "party"),
        );
        return fc
          .array(fc.tuple(field, value), { maxLength: 2 })
          .map((changes) =>
            say("node" in body ? "n1" : "alice", { ...body, ...Object.fromEntries(changes) }),
          );
      });
    const history = [...active, requested, ended];
    await fc.assert(
      fc.property(
        fc.constantFrom(0, 1, active.length, history.length, history.length),
        fc.array(event, { minLength: 1, maxLength: 12, size: "max" }),
        (length, events) => void agreedKey([...history.slice(0, length), ...events]),
      ),
      { numRuns: 50 },
    );
  });
});
