/** @module The inputs of the commands for guards that need no cluster. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { readApprovers } from "../../src/admin/ceremony/approvers-file.js";
import { failure } from "../support/errors.js";
import { savedVariants } from "../support/saved-variants.js";
import { sshKeyTypes, sshSignerOf } from "../support/ssh-signer.js";

describe("the file that lists a guard's approvers", () => {
  let dir: string;
  before(() => void (dir = mkdtempSync(join(tmpdir(), "thsm-guards-"))));
  after(() => rmSync(dir, { recursive: true }));

  const keys = sshKeyTypes.map((type) => sshSignerOf("", type).key);
  const read = (content: string | Buffer): Promise<unknown> => {
    writeFileSync(join(dir, "approvers.txt"), content);
    return readApprovers(join(dir, "approvers.txt"));
  };

  it("is read in the text formats that different editors save", async () => {
    const text = `# 2027\nann ${keys[0]}\n\n  ben\t${keys[1]} Ben's old laptop\n${keys[2]} cleo@example.com\ndora\u00A0${keys[3]}\n`;
    const expected = ["ann", "ben", "cleo@example.com", "dora"].map((name, i) => ({
      name,
      key: keys[i],
    }));
    for (const [how, saved] of Object.entries(savedVariants(text)))
      expect(await read(saved), how).to.deep.equal(expected);
  });

  it("is refused if it is invalid, with the faulty line and the reason", async () => {
    for (const [line, reason] of [
      ["", "no approver"],
      [`${keys[0]}`, "line 2 must have the form"],
      [`Ann Lee ${keys[0]}`, "no blank"],
      [`zoë ${keys[0]}`, "ASCII"],
      [`ann ${keys[0]?.replace(/.{8}$/, "\n$&")}`, "wrapped"],
      ["ann ssh-rsa AAAAB3NzaC1yc2E=", "not of type ed25519"],
      ["-----BEGIN OPENSSH PRIVATE KEY-----", "private key"],
    ]) {
      expect((await failure(read(`#\n${line}\n`), "ERR_INVALID_ARGUMENT")).message).to.include(
        reason,
      );
    }
  });
});
