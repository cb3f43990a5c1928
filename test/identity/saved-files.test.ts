/** @module Configuration, identity and PIN files as editors save them, and files that are too long. */
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { readNewPin, readPassphrases, readSecretText, withPin } from "../../src/cli/login.js";
import { readClientConfig } from "../../src/client/config.js";
import { createMember } from "../../src/deployment/member-files.js";
import { fingerprintOf, partLine, readPart, renderPart } from "../../src/deployment/public-part.js";
import { DoctorRun } from "../../src/health/host/doctor-run.js";
import { readPin } from "../../src/health/host/token/pin.js";
import { WrongPinError } from "../../src/base/errors.js";
import { readIdentityFile } from "../../src/identity/identity-file.js";
import { readSecretFile } from "../../src/identity/secret-file.js";
import { parseSecret } from "../../src/identity/secret-text.js";
import { readSmallFile } from "../../src/base/util/small-file.js";
import { readLogin } from "../../src/streams/connection/login.js";

const utf16 = (text: string): Buffer => Buffer.from(text, "utf16le");
const forms: Record<string, (text: string) => string | Buffer> = {
  "a byte order mark": (text) => `\uFEFF${text}`,
  "CR LF": (text) => text.replaceAll("\n", "\r\n"),
  "CR alone": (text) => text.replaceAll("\n", "\r"),
  "UTF-16": (text) => utf16(`\uFEFF${text.replaceAll("\n", "\r\n")}`),
  "big-endian UTF-16": (text) => utf16(`\uFEFF${text}`).swap16(),
  "trailing blanks": (text) => text.replace(/\n$/, " \t\n"),
  "an extra line": (text) => `${text}\n`,
  "ten times the size": (text) => text + "\n".repeat(10 * text.length),
};
const clientToml =
  'version = 1\nname = "c"\ncluster = "cluster.toml"\nloginFile = "l"\nidentityFile = "i"\n';

describe("the reader of identity, settings and PIN files saved by different editors", () => {
  let dir = "";
  beforeEach(async () => (dir = await mkdtemp(join(tmpdir(), "thsm-saved-"))));
  afterEach(() => rm(dir, { recursive: true }));

  async function save(content: string | Buffer): Promise<string> {
    await writeFile(join(dir, "file"), content, { mode: 0o600 });
    return join(dir, "file");
  }

  const messageOf = (work: Promise<unknown>): Promise<string> =>
    work.then(
      () => expect.fail("no error"),
      (error: Error) => error.message,
    );

  it("computes the same fingerprint for a public identity file as release 0.3.0", async () => {
    const file = await save(`version = 1
role = "node"
name = "n1"
identity = "noauojQ1urmtMymWEk0A5p8sTDN2SsjBgu2DJXZ6kOA"
login = "UDCTYRMY5FH7722MI3C2P4HWJW5RNNCQEYVKXP6W77KGIGIXEIK6IRWO"`);
    expect(fingerprintOf(await readPart(file))).to.equal("aaf3 dc03 0d29 9b1a e2ae 8fc0 fba4 b270");
  });

  it("gives the same identity from a line that a mail has wrapped and quoted", async () => {
    const part = await createMember({ dir, role: "node", name: "n1", tls: false });
    const quoted = partLine(part).replaceAll(/.{1,60}/g, "> $&\r\n");
    expect(fingerprintOf(await readPart(await save(quoted)))).to.equal(fingerprintOf(part));
    const other = await createMember({ dir, role: "node", name: "n2", tls: false });
    const both = await save(quoted + partLine(other));
    expect(await messageOf(readPart(both))).to.include("more than one line");
  });

  for (const [name, form] of Object.entries(forms)) {
    it(`reads the same contents from a file saved with ${name}`, async () => {
      const config = await readClientConfig(await save(clientToml));
      expect(await readClientConfig(await save(form(clientToml)))).to.deep.equal(config);
      const part = await createMember({ dir, role: "node", name: "n1", tls: false });
      const read = await readPart(await save(form(renderPart(part))));
      expect(fingerprintOf(read)).to.equal(fingerprintOf(part));
      const identity = await readFile(join(dir, "identity.json"), "utf8");
      const { publicKey } = await readIdentityFile(await save(form(identity)));
      expect(publicKey.text).to.equal(part.identity);
      const seed = await readFile(join(dir, "login.nk"), "utf8");
      expect((await readLogin(await save(form(`${seed}\n`))))()).to.include({ nkey: part.login });
      const pin = await withPin(await save(form("my pin\n")), "", (one) => Promise.resolve(one));
      expect(pin).to.equal("my pin");
      expect(await readPassphrases(await save(form("my pin\n")), "", "")).to.include("my pin");
    });
  }

  for (const [order, form] of Object.entries({
    "little-endian": utf16,
    "big-endian": (text: string) => utf16(text).swap16(),
  })) {
    const cause = "UTF-16 without a byte order mark";

    it(`tries no PIN or passphrase from ${order} ${cause}`, async () => {
      for (const text of ["SECRET\n", "SECRET", "пароль\r\n"]) {
        const file = await save(form(text));
        for (const read of [
          () => withPin(file, "", () => expect.fail("the PIN was tried")),
          () => readNewPin(file, ""),
          () => readPassphrases(file, "", ""),
          () => readSecretText(file, "", ""),
        ])
          expect(await messageOf(read()))
            .to.include(file)
            .and.include(cause)
            .and.not.include("\0");
      }
    });

    it(`lets the doctor name the cause for a PIN in ${order} ${cause}`, async () => {
      for (const reader of ["thsm", "gnutls"] as const) {
        const run = new DoctorRun("report");
        expect(await readPin(run, await save(form("1234\n")), reader)).to.equal(undefined);
        expect(JSON.stringify(run.warnings)).to.include(cause).and.not.include("PIN_WRONG");
      }
    });

    it(`names the cause for settings and keys in ${order} ${cause}`, async () => {
      const part = await createMember({ dir, role: "node", name: "n1", tls: false });
      const readers: [(path: string) => Promise<unknown>, string][] = [
        [readClientConfig, clientToml],
        [readClientConfig, `# A comment\n${clientToml}`],
        [readPart, renderPart(part)],
        [readIdentityFile, await readFile(join(dir, "identity.json"), "utf8")],
        [readLogin, await readFile(join(dir, "login.nk"), "utf8")],
      ];
      for (const [read, text] of readers)
        expect(await messageOf(read(await save(form(text))))).to.include(cause);
    });
  }

  it("reports extra characters that GnuTLS would treat as part of the PIN", () => {
    const extrasOf = (text: string | Buffer): readonly string[] =>
      parseSecret(Buffer.from(text), "pin").extras;
    for (const text of ["1234", "1234\n", "1234\r\n"]) expect(extrasOf(text)).to.deep.equal([]);
    expect(extrasOf("\uFEFF1234\n")).to.deep.equal(["a byte order mark"]);
    expect(extrasOf("1234\r")).to.deep.equal(["a carriage return"]);
    expect(extrasOf("1234 \n")).to.deep.equal(["leading or trailing blanks"]);
    expect(extrasOf("1234\n\n")).to.deep.equal(["an extra line"]);
    expect(extrasOf(utf16("\uFEFF1234\n"))).to.deep.equal(["UTF-16 encoding"]);
  });

  it("reads the first line of a PIN or passphrase file", async () => {
    const file = await save(" two words \r\n# for Knot\n");
    expect((await readPassphrases(file, "", ""))[0]).to.equal(" two words \r");
    const wrong = withPin(file, "", (pin) => Promise.reject(new WrongPinError(3, `<${pin}>`)));
    expect(await messageOf(wrong)).to.match(/^<two words>; .* blanks and an extra line/);
    expect(await messageOf(readNewPin(file, ""))).to.include("more than one line");
  });

  it("quotes neither a long line nor a secret in its errors", async () => {
    for (const text of ["SUASECRET", `name = "SUASECRET`, "SUASECRET".repeat(100_000)]) {
      const message = await messageOf(readClientConfig(await save(text)));
      expect(message).to.include("at line 1").and.not.include("SECRET");
    }
    const unknown = await messageOf(readClientConfig(await save(`${"a".repeat(100_000)} = 1`)));
    expect(unknown.length).to.be.below(2000);
  });

  it("stops reading at the size limit", async () => {
    expect(await readSmallFile(await save("x".repeat(70_000)), 70_000)).to.have.length(70_000);
    expect(await messageOf(readSmallFile("/dev/zero", 70_000))).to.include("longer than 70000");
    expect(await messageOf(readPart("/dev/zero"))).to.include("longer than 4194304");
    expect(await messageOf(readClientConfig("/dev/zero"))).to.include("found a device");
    const large = await save(Buffer.alloc(5 << 20, "#"));
    expect(await messageOf(readClientConfig(large))).to.include("longer than 4194304");
    expect(await messageOf(readSecretFile(large))).to.include("longer than 1048576");
  });
});
