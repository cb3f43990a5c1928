/** @module The backup file of version 2: what its envelopes are bound to, and how large it gets. */
import { expect } from "chai";
import { backupHash } from "../../../src/keys/custodians/backup.js";
import { custodianOf } from "../../../src/keys/custodians/custodian-key.js";
import {
  envelopeHash,
  envelopeMismatch,
  jointBackupBytes,
  buildJointHead,
  readBackupFile,
  encryptEnvelope,
} from "../../../src/keys/custodians/joint-backup.js";
import { openFilePart } from "../../../src/keys/custodians/parts.js";
import {
  answerText,
  readRequest,
  requestText,
} from "../../../src/keys/custodians/restore-request.js";
import { maxBytes } from "../../../src/keys/custodians/saved-file.js";
import { newDealing } from "../../../src/keys/dealing.js";
import type { KeyRecord } from "../../../src/keys/key-record.js";
import { signMessage } from "../../../src/streams/wire/envelope.js";
import { JointRecorded } from "../../../src/streams/wire/joint.js";
import { createRecipientKey } from "../../../src/streams/wire/sealing.js";
import { SentEnvelope } from "../../../src/streams/channels/share-channel.js";
import { validated } from "../../../src/base/validation/validate.js";
import { keyOf } from "../members.js";
import { examples } from "../../streams/examples.js";
import { failure } from "../../support/errors.js";
import { numbersOf, testKey } from "../../support/keys.js";
import { fixture } from "../../support/steps.js";

const hash = "ab".repeat(32);
const namesOf = (length: number) => Array.from({ length }, (_, i) => `m${i}`);

/** The envelopes hold placeholders of the greatest length. */
async function backupOf(bits: number, nodes: number, people: number) {
  const threshold = Math.floor(nodes / 2) + 1;
  const body = {
    ...examples["proposed"]?.body,
    ...numbersOf(testKey(bits, nodes, threshold)),
    version: 2,
    type: "joint-recorded",
    requires: ["resharing"],
    purpose: "redeal",
    joint: hash,
    transcript: hash,
    threshold,
    parties: namesOf(nodes),
  };
  const proposal = validated(JointRecorded, body, "ERR_INTERNAL");
  const custodians = await Promise.all(
    namesOf(people).map((name, i) => custodianOf(name, Buffer.alloc(32, i))),
  );
  const record = {
    keyId: proposal.key,
    label: "ksk",
    id: "01",
    proposal,
    dealing: newDealing(proposal, hash),
  };
  const head = buildJointHead(record as unknown as KeyRecord, { custodians, opening: 2 });
  const envelopes = await Promise.all(
    proposal.parties.map((_, i) => encryptEnvelope(head, i + 1, Buffer.alloc(2046, i))),
  );
  const bytes = jointBackupBytes(head, proposal, envelopes);
  const edited = (change: object) =>
    readBackupFile(Buffer.from(JSON.stringify(Object.assign(readBackupFile(bytes), change))));
  const dealing = {
    envelopes: new Map(envelopes.map((one) => [one.party, envelopeHash(head, one)])),
  };
  return { proposal, custodian: custodians[0] ?? expect.fail(), envelopes, bytes, edited, dealing };
}

describe("a backup that consists of the nodes' envelopes", function () {
  this.timeout(120_000);
  const small = fixture(() => backupOf(1024, 3, 2));

  it("can be decrypted, and matches the nodes' hashes, only if its header and party numbers are unchanged", async () => {
    const { custodian, envelopes, edited, dealing } = await small();
    expect(await openFilePart(custodian, edited({}))).to.have.keys("part");
    expect(envelopeMismatch(edited({}), dealing)).to.equal(undefined);
    const swapped = envelopes
      .toReversed()
      .map((one, i) => Object.assign({}, one, { party: i + 1 }));
    for (const change of [
      { label: "zsk" },
      { requires: undefined },
      { zone: "example." },
      { dealing: "cd".repeat(32) },
      { envelopes: swapped },
    ]) {
      await failure(openFilePart(custodian, edited(change)), "ERR_INVALID_KEY_SHARE");
      expect(envelopeMismatch(edited(change), dealing)).to.include({ canRestore: false });
    }
    expect(envelopeMismatch(edited({ envelopes: envelopes.slice(1) }), dealing)).to.include({
      canRestore: true,
    });
  });

  it("has envelopes that cannot be passed off as a dealer's backup of the whole key", async () => {
    const { custodian, envelopes, edited, dealing } = await small();
    const absent = ["party", "dealing", "recordHash", "record", "envelopes"].map((name) => [
      name,
      undefined,
    ]);
    const file = edited(Object.assign({ version: 1 }, envelopes[0], Object.fromEntries(absent)));
    await failure(openFilePart(custodian, file), "ERR_INVALID_KEY_SHARE");
    expect(envelopeMismatch(file, dealing)).to.include({ canRestore: false });
  });

  it("is refused with a different key record, or with repeated or malformed envelopes", async () => {
    const {
      proposal,
      envelopes: [first],
      edited,
    } = await small();
    for (const change of [
      { record: Object.assign({}, proposal, { threshold: 3 }) },
      { record: undefined },
      { publicKey: "AAAA" },
      { envelopes: [first, first] },
      { envelopes: [first, null] },
      { version: 1 },
    ]) {
      await failure(() => edited(change), "ERR_INVALID_ARGUMENT");
    }
  });

  it("fits every size limit with 32 nodes and 16 custodians", async () => {
    const {
      proposal: { key },
      custodian,
      envelopes,
      bytes,
    } = await backupOf(4096, 32, 16);
    validated(
      SentEnvelope,
      { node: "n1", joint: hash, envelope: JSON.stringify(envelopes[0]) },
      "ERR_INTERNAL",
    );
    const { publicKey: sealingKey } = await createRecipientKey();
    const body = {
      ...examples["redeal-wished"]?.body,
      key,
      sealingKey,
      restores: backupHash(bytes),
    };
    const message = signMessage(keyOf("alice"), "THSM_KEY", `thsm.v1.key.${key}`, body);
    const request = (length: number) =>
      requestText(Array.from({ length }, () => ({ key, message, backup: bytes })));
    const answer = await answerText(custodian, readRequest(Buffer.from(request(1))), 0);
    expect(bytes.length).to.be.below(maxBytes.backup);
    expect(50_000 * answer.length).to.be.below(maxBytes.answer);
    expect(1500 * request(1).length).to.be.below(maxBytes.request);
    const tooMany = Array.from({ length: 50_001 }, () => ({ key, message, backup: Buffer.of() }));
    await failure(() => requestText(tooMany), "ERR_INVALID_ARGUMENT");
  });
});
