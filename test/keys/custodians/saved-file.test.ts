/** @module Custodians' files, backups and checkpoints after an editor or a mail program has saved them. */
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { readCheckpoint } from "../../../src/streams/checkpoint/checkpoint-note.js";
import { formatNote, parseNote } from "../../../src/streams/checkpoint/note.js";
import { readBackup, encryptBackup } from "../../../src/keys/custodians/backup.js";
import {
  createCustodian,
  openCustodian,
  readCustodian,
} from "../../../src/keys/custodians/key-file.js";
import { readSavedFile } from "../../../src/keys/custodians/saved-file.js";
import { unlessRefused } from "../../../src/base/errors.js";
import { custodianOf } from "../../../src/keys/custodians/custodian-key.js";
import { requestText } from "../../../src/keys/custodians/restore-request.js";
import { failure } from "../../support/errors.js";
import { mutations, savedVariants, withExtraLine } from "../../support/saved-variants.js";
import { isSlow } from "../../support/slow.js";

async function backupText(): Promise<string> {
  const custodians = await Promise.all(
    [1, 2].map((i) => custodianOf(`c${i}`, Buffer.alloc(32, i))),
  );
  const subject = {
    key: "0".repeat(32),
    epoch: 0,
    token: "dns",
    label: "grüße\u2028 ",
    id: "01",
    algorithm: "rsa",
    scheme: "shoup",
    publicKey: "AAAA",
    encodings: ["pkcs1v15"],
    hashes: ["sha256"],
    maxInputs: 64,
    proofs: "always" as const,
    client: "alice",
  };
  return Buffer.from(
    await encryptBackup(Buffer.of(1), subject, { custodians, opening: 2 }),
  ).toString();
}

describe("the reader of files that people transfer by hand", function () {
  let directory: string;
  before(async () => {
    directory = await mkdtemp(join(tmpdir(), "thsm-saved-"));
  });
  after(() => rm(directory, { recursive: true }));

  async function saved(bytes: Buffer | string): Promise<string> {
    const path = join(directory, "file");
    await writeFile(path, bytes, { mode: 0o644 });
    return path;
  }

  it("recovers the original bytes of a backup and of a restore request, however they were saved", async () => {
    const backup = await backupText();
    const message = {
      stream: "" as const,
      subject: "",
      hash: "",
      payload: Buffer.from("{}"),
      signature: "s",
    };
    const request = requestText([{ key: "k", message, backup: Buffer.from(backup) }]);
    for (const [kind, text] of [
      ["backup", backup],
      ["request", request],
    ] as const) {
      for (const [how, bytes] of Object.entries(savedVariants(text))) {
        expect((await readSavedFile(await saved(bytes), kind)).toString(), how).to.equal(text);
      }
      const faults = {
        "other text after the last }": withExtraLine(text),
        "other text before the first {": `Hello,\n${text}`,
        truncated: text.slice(0, 100),
        "wrapped its lines": text.replaceAll(/.{76}/g, "$&\n"),
      };
      for (const [cause, bytes] of Object.entries(faults)) {
        const error = await failure(
          readSavedFile(await saved(bytes), kind),
          "ERR_INVALID_ARGUMENT",
        );
        expect(error.message).to.contain(cause);
      }
    }
  });

  it("reads a custodian's two files, however they were saved", async () => {
    const made = await createCustodian(directory, "anna");
    for (const [how, bytes] of Object.entries(
      savedVariants(await readFile(made.publicFile, "utf8")),
    )) {
      expect((await readCustodian(await saved(bytes))).key, how).to.equal(made.key);
    }
    const text = await readFile(made.keyFile, "utf8");
    for (const [how, bytes] of Object.entries(savedVariants(text))) {
      expect((await readSavedFile(await saved(bytes), "key file")).toString(), how).to.equal(text);
    }
    const open = async (bytes: Buffer | string): Promise<{ key: string }> =>
      await openCustodian(await saved(bytes), () => Promise.resolve(made.code));
    expect((await open(Buffer.from(`\uFEFF${text}`, "utf16le"))).key).to.equal(made.key);
    const { message } = await failure(open(withExtraLine(text)), "ERR_INVALID_CONFIG");
    expect(message).to.contain("other text after the last }");
    const empty = openCustodian(made.keyFile, () => Promise.resolve(""));
    expect((await failure(empty, "ERR_WRONG_PIN")).message).to.contain("a custodian's passphrase");
  });

  it("stops reading an endless file at the size limit", async () => {
    const error = await failure(
      openCustodian("/dev/zero", () => expect.fail("asked")),
      "ERR_INVALID_CONFIG",
    );
    expect(error.message).to.contain("longer than 1048576 bytes");
    await failure(readSavedFile("/dev/zero", "backup"), "ERR_INVALID_ARGUMENT");
  });

  const signature = (name: string, bytes: number) => ({
    name,
    keyHash: "01020304",
    signature: Buffer.alloc(bytes, 1),
  });
  const note = { text: "origin\n1\nAAAA\n", signatures: [signature("n1", 64)] };

  it("reads a checkpoint, however it was saved", async () => {
    const text = formatNote(note);
    for (const [how, bytes] of Object.entries(savedVariants(text))) {
      expect(await readCheckpoint(await saved(bytes)), how).to.deep.equal(note);
    }
    const error = await failure(
      readCheckpoint(await saved(withExtraLine(text))),
      "ERR_INVALID_ARGUMENT",
    );
    expect(error.message).to.contain('"Sent from my phone" is not a signature line');
  });

  it("reads a checkpoint with 16 post-quantum signatures of witnesses", () => {
    // ML-DSA-44, and the largest SLH-DSA.
    for (const bytes of [2420, 49_856]) {
      const signatures = Array.from({ length: 16 }, (_, i) => signature(`witness${i}`, bytes));
      expect(parseNote(formatNote({ ...note, signatures })).signatures).to.have.length(16);
    }
  });

  it("refuses damaged backups and checkpoints with an error code", async () => {
    const count = isSlow ? 20_000 : 200;
    for (const bytes of mutations(Buffer.from(await backupText()), count))
      unlessRefused(() => readBackup(bytes));
    for (const bytes of mutations(Buffer.from(formatNote(note)), count))
      unlessRefused(() => parseNote(bytes.toString()));
  });
});
