/** @module What goes to custodians when keys shall come back, and what comes from them: files that anybody may carry. */
import { expect } from "chai";
import {
  encryptBackup,
  backupHash,
  type BackupSubject,
} from "../../../src/keys/custodians/backup.js";
import { custodianOf, type CustodianKey } from "../../../src/keys/custodians/custodian-key.js";
import {
  answerInfo,
  answerText,
  readAnswer,
  readRequest,
  requestText,
  type RestoreRequest,
} from "../../../src/keys/custodians/restore-request.js";
import { signMessage } from "../../../src/streams/wire/envelope.js";
import { createRecipientKey, type RecipientKey } from "../../../src/streams/wire/sealing.js";
import { examples } from "../../streams/examples.js";
import { failure } from "../../support/errors.js";
import { keyOf } from "../members.js";

const now = Date.parse("2026-03-04T10:59:59.900Z");
const keyIds = ["11", "22"].map((byte) => byte.repeat(16));

describe("a restore request to the custodians", () => {
  let people: CustodianKey[];
  let oneTime: RecipientKey;

  before(async () => {
    people = await Promise.all(
      ["anna", "bert", "carla"].map((name, i) => custodianOf(name, Buffer.alloc(32, i + 1))),
    );
    oneTime = await createRecipientKey();
  });

  /** One wish a key, said one after the other. */
  const textOf = async (...changes: object[]): Promise<string> => {
    const asked = keyIds.map(async (key, i) => {
      const subject: BackupSubject = {
        key,
        epoch: 0,
        token: "zones",
        label: `key ${i}`,
        id: "01",
        algorithm: "rsa",
        scheme: "shoup",
        publicKey: "AAAA",
        encodings: ["pkcs1v15"],
        hashes: ["sha256"],
        maxInputs: 64,
        proofs: "on-failure",
        client: "alice",
      };
      const guard = { custodians: people.slice(i), opening: 2 };
      const backup = await encryptBackup(Buffer.from("secret"), subject, guard);
      const none = { custodians: undefined, custodianKeys: undefined, opening: undefined };
      const body = {
        ...examples["redeal-wished"]?.body,
        ...none,
        key,
        threshold: 2 + i,
        restores: backupHash(backup),
        sealingKey: oneTime.publicKey,
        expires: new Date(now + 200 * i).toISOString(),
        ...changes[i],
      };
      const message = signMessage(keyOf("alice"), "THSM_KEY", `thsm.v1.key.${key}`, body);
      return { key, message, backup };
    });
    return requestText(await Promise.all(asked));
  };
  const read = (text: string): RestoreRequest => readRequest(Buffer.from(text));

  it("may cover several keys only if all are restored to the same nodes", async () => {
    expect(read(await textOf()).restores).to.have.length(2);
    const others = textOf({}, { identities: ["D", "E", "F"].map((one) => one.repeat(43)) });
    await failure(async () => read(await others), "ERR_INVALID_ARGUMENT");
  });

  it("gets another fingerprint if any field changes", async () => {
    const text = await textOf();
    const { fingerprint } = read(text);
    expect(fingerprint).to.match(/^([0-9a-f]{4} ){7}[0-9a-f]{4}$/);
    expect(read(text.replaceAll("two sites", "no sites!")).fingerprint).not.to.equal(fingerprint);
    // A backup is named by its wish.
    const swapped = text.replace("key 0", "key 9");
    await failure(() => read(swapped), "ERR_INVALID_ARGUMENT");
  });

  it("is answered with the custodian's parts of the backups, which only the requesting process can decrypt", async () => {
    const [anna, bert] = people as [CustodianKey, CustodianKey];
    const request = read(await textOf());
    const both = readAnswer(Buffer.from(await answerText(bert, request, now - 1)));
    expect(both.parts).to.have.length(2);
    const { parts } = readAnswer(Buffer.from(await answerText(anna, request, now - 1)));
    expect(parts.map(({ wish }) => wish)).to.deep.equal([request.restores[0]?.hash]);
    const [part] = parts;
    if (part === undefined) throw new TypeError("no part");
    expect(await oneTime.decrypt(part, answerInfo(part.wish, anna.key))).to.have.length(66);
    // Nobody passes it off as his own, or as given for something else.
    const other = request.restores[1]?.hash ?? "";
    for (const info of [answerInfo(part.wish, bert.key), answerInfo(other, anna.key)]) {
      await failure(oneTime.decrypt(part, info), "ERR_INVALID_KEY_SHARE");
    }
  });

  it("is not answered after its expiry or by a custodian without a part, and an altered answer is rejected", async () => {
    const [anna] = people as [CustodianKey];
    const request = read(await textOf());
    await failure(answerText(anna, request, now + 1), "ERR_EXPIRED");
    const stranger = await custodianOf("anna", Buffer.alloc(32, 9));
    await failure(answerText(stranger, request, now - 1), "ERR_UNKNOWN_KEY");
    const answer = await answerText(anna, request, now - 1);
    const changed = answer.replace(/(?<="enc":")./, (letter) => (letter === "_" ? "A" : "_"));
    await failure(() => readAnswer(Buffer.from(changed)), "ERR_INVALID_SIGNATURE");
  });
});
