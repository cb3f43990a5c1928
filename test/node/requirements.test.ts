import { expect } from "chai";
import { silentLogger } from "../../src/base/log.js";
import { erasureOf } from "../../src/node/keys/erasure-rule.js";
import { KeyDirectory, type KeyEntry } from "../../src/node/keys/key-directory.js";
import { ShareIntake } from "../../src/node/keys/share-intake.js";
import { IgnoredMessages } from "../../src/node/monitoring/ignored.js";
import { requireAllowed } from "../../src/node/signing/policy.js";
import type { StoredMessage } from "../../src/streams/wire/envelope.js";
import { readKeyEvent } from "../../src/streams/wire/open.js";
import type { SignRequest } from "../../src/streams/wire/requests.js";
import { cluster } from "../keys/members.js";
import { event, keyId, refreshedKey } from "../keys/refreshed-key.js";
import { failure } from "../support/errors.js";

const elliptic = { algorithm: "ed25519", scheme: "frost", public: "AQAB" };
const requiring = { version: 2, requires: ["any-length", "approvers"] };

function directoryAfter(messages: readonly StoredMessage[]): KeyDirectory {
  const ignored = new IgnoredMessages(silentLogger);
  const directory = new KeyDirectory({ cluster, node: "n1", ignored, onChange() {} });
  for (const message of messages) directory.apply(message);
  return directory;
}

function erasure({ life: { record }, dealing, party }: KeyEntry): unknown {
  const facts = { wasActive: true, isUndestroyable: false, isClient: () => true };
  const shown = { record, dealing, party };
  const nothing = { isClosed: () => false, lacksShareOf: () => false, isUnproven: () => false };
  return erasureOf({ isUnused: true, shown, ...facts, ...nothing });
}

describe("a dealing with fields or required capabilities that a node may not know", () => {
  const cases = {
    "an unknown requirement": requiring,
    "an unknown field": { ...elliptic, approvers: ["ann"] },
    "round tags for a key that has none": { ...elliptic, roundTags: true },
    "an unknown value of roundTags": { ...elliptic, algorithm: "p256", roundTags: 2 },
    "a list of requirements in version 1": { ...elliptic, requires: ["any-length"] },
  };
  for (const [name, fields] of Object.entries(cases)) {
    it(`is not accepted, used or erased by the node if it has ${name}`, async () => {
      const directory = directoryAfter(refreshedKey(0, undefined, fields));
      const entry = directory.find(keyId)!;
      const store = { keys: [], hasShareOf: () => false };
      const times = { now: Date.now, clockToleranceMs: 0, dealLifetimeMs: 0 };
      const intake = new ShareIntake({ cluster, store, directory, ...times });
      await failure(() => intake.requireAcceptable(entry), "ERR_UNSUPPORTED_MECHANISM");
      const request = { kind: "sign", client: "alice", key: keyId, epoch: 0 } as SignRequest;
      await failure(() => requireAllowed(request, entry, cluster), "ERR_UNSUPPORTED_MECHANISM");
      directory.apply(event("alice", "destroyed", { proposal: entry.dealing.hash }));
      expect(entry.state).to.equal("destroyed");
      expect(erasure(entry)).to.include({ when: "by-administrator", cause: "unsupported" });
    });
  }

  it("is treated as an ordinary dealing if the node has every required capability", () => {
    const fields = { version: 2, requires: ["any-length"] };
    const directory = directoryAfter(refreshedKey(1, 0, fields, fields));
    expect(directory.find(keyId)?.dealing.epoch).to.equal(1);
    expect(directory.find(keyId)?.unsupported).to.equal(undefined);
    expect(erasure(directory.find(keyId, 0)!)).to.deep.equal({ when: "now" });
  });

  it("cannot have a required capability removed by a later dealing", () => {
    for (const later of [{}, { version: 2, requires: ["any-length"] }]) {
      const directory = directoryAfter(refreshedKey(1, undefined, requiring, later));
      expect(directory.find(keyId)?.dealing.epoch).to.equal(0);
    }
  });

  it("stays unusable on the node if a client drops the unknown field in a refresh", () => {
    const messages = refreshedKey(1, undefined, cases["an unknown field"], elliptic);
    const entry = directoryAfter(messages).find(keyId);
    expect(entry?.dealing.epoch).to.equal(1);
    expect(entry?.unsupported).to.include("approvers");
  });

  it("does not make an existing key unusable if the unknown field first appears in a refresh", () => {
    const messages = refreshedKey(1, undefined, elliptic, cases["an unknown field"]);
    const entry = directoryAfter(messages).find(keyId);
    expect(entry?.dealing.epoch).to.equal(1);
    expect(entry?.unsupported).to.equal(undefined);
  });

  it("is refused if its format version does not match its required capabilities", async () => {
    for (const fields of [{ version: 2 }, { version: 2, requires: [] }, { requires: ["seats"] }]) {
      await failure(() => readKeyEvent(event("alice", "proposed", fields)), "ERR_INVALID_MESSAGE");
    }
  });
});
