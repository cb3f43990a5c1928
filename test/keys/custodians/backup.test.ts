/** @module A key that is sealed to custodians: as many of them as was said open it, and nobody else learns anything of it. */
import { readFileSync } from "node:fs";
import { expect } from "chai";
import {
  backupHash,
  openBackup,
  openPart,
  readBackup,
  encryptBackup,
  type Backup,
  type BackupSubject,
} from "../../../src/keys/custodians/backup.js";
import { custodianOf, type CustodianKey } from "../../../src/keys/custodians/custodian-key.js";
import { subsets } from "../../../src/scheme/index.js";
import { failure } from "../../support/errors.js";
import { leaksIn } from "../../support/needles.js";

const subject: BackupSubject = {
  key: "0123456789abcdef".repeat(2),
  epoch: 0,
  token: "zones",
  label: "ksk",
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
const whole = Buffer.from("the whole private key");
const names = ["anna", "bert", "carla", "dora", "emil"];

const people = (): Promise<CustodianKey[]> =>
  Promise.all(names.map((name, i) => custodianOf(name, Buffer.alloc(32, i + 1))));

async function partsOf(
  backup: Backup,
  custodians: readonly CustodianKey[],
): Promise<Map<number, Uint8Array>> {
  const parts = new Map<number, Uint8Array>();
  for (const one of custodians) {
    parts.set(backup.custodianKeys.indexOf(one.key), await openPart(one, backup));
  }
  return parts;
}

describe("a backup of a key", () => {
  let custodians: CustodianKey[];
  let bytes: Uint8Array;
  let backup: Backup;

  before(async () => {
    custodians = await people();
    bytes = await encryptBackup(whole, subject, { custodians, opening: 3 });
    backup = readBackup(bytes);
  });

  it("is opened by any m custodians, in any order, and by no fewer", async () => {
    for (const chosen of subsets(custodians, 3)) {
      const opened = openBackup(backup, await partsOf(backup, chosen.toReversed()));
      expect(Buffer.from(opened).toString()).to.equal(whole.toString());
    }
    const few = await partsOf(backup, custodians.slice(0, 2));
    await failure(() => openBackup(backup, few), "ERR_INVALID_KEY_SHARE");
  });

  it("reveals neither the key nor its length, and differs each time", async () => {
    const other = await encryptBackup(Buffer.alloc(1000), subject, { custodians, opening: 3 });
    expect(readBackup(other).ciphertext).to.have.length(backup.ciphertext.length);
    expect(backupHash(other)).not.to.equal(backupHash(bytes));
    expect(leaksIn(bytes, { whole })).to.deep.equal([]);
    // The file encodes its ciphertext, so a key in its place would not appear as raw bytes.
    expect(leaksIn(bytes, { control: backup.ciphertext })).to.deep.equal(["control"]);
    const again = readBackup(await encryptBackup(whole, subject, { custodians, opening: 3 }));
    const shared = again.commitments.filter((one) => backup.commitments.includes(one));
    expect(shared).to.deep.equal([]);
  });

  it("identifies the custodian whose part is invalid", async () => {
    const [anna = custodians[0]] = custodians;
    if (anna === undefined) throw new TypeError("no custodian");
    const commitments = backup.commitments.toReversed();
    const swapped = Object.assign(readBackup(bytes), { commitments });
    const wrong = await failure(openPart(anna, swapped), "ERR_INVALID_KEY_SHARE");
    expect(wrong.message).to.contain("part of custodian anna");
    const stranger = await custodianOf("anna", Buffer.alloc(32, 99));
    await failure(openPart(stranger, backup), "ERR_UNKNOWN_KEY");
  });

  it("cannot be decrypted after any change to its cleartext header", async () => {
    const parts = await partsOf(backup, custodians.slice(0, 3));
    const changes: Partial<Backup>[] = [
      { label: "zsk" },
      { key: "0".repeat(32) },
      { publicKey: "AAAB" },
      { scheme: "shoup-integers" },
      { opening: 4 },
      { client: "mallory" },
      { clients: ["mallory"] },
      { time: "2026-01-02T03:04:05.678Z" },
    ];
    for (const change of changes) {
      const changed = Object.assign(readBackup(bytes), change);
      for (const one of custodians) await failure(openPart(one, changed), "ERR_INVALID_KEY_SHARE");
      await failure(() => openBackup(changed, parts), "ERR_INVALID_KEY_SHARE");
    }
  });

  it("is refused if it is truncated, garbled, or lacks exactly one part per custodian", async () => {
    const text = Buffer.from(bytes).toString();
    const plain = JSON.parse(text) as Record<string, unknown[]>;
    const broken = [
      "",
      "{}",
      text.slice(0, -20),
      JSON.stringify({ ...plain, parts: plain["parts"]?.slice(1) }),
      JSON.stringify({ ...plain, custodianKeys: plain["custodianKeys"]?.slice(1) }),
      JSON.stringify({ ...plain, opening: 6 }),
      JSON.stringify({ ...plain, opening: 1 }),
      JSON.stringify({ ...plain, more: 1 }),
    ];
    for (const one of broken)
      expect(() => readBackup(Buffer.from(one)), one.slice(0, 60)).to.throw();
  });

  it("that was made long ago still opens", async () => {
    const file = new URL("../../../../test/vectors/backup.json", import.meta.url);
    const old = readBackup(readFileSync(file));
    const opened = openBackup(old, await partsOf(old, custodians.slice(2)));
    expect(Buffer.from(opened).toString()).to.equal(whole.toString());
  });
});
