/** @module No command overwrites a passphrase. `test/system/secrets/sealing.test.ts` covers `thsm node seal`. */
import {
  existsSync,
  lchownSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { HsmError } from "../../src/base/errors.js";
import { readIdentityFile } from "../../src/identity/identity-file.js";
import { withPassphraseFile, type SavePassphrase } from "../../src/identity/passphrase-file.js";
import { programOf } from "../support/agents.js";
import { failure } from "../support/errors.js";
import { needs, root } from "../support/needs.js";
import { run, type Outcome } from "../support/run.js";

const custodian = "custodian create --name anna --out new --passphrase-out";
const enroll = "enroll client ns1 --out new --pin-source pin --recovery-out";
const passphrase = /^\w+(-\w+){3,}$/m;

async function saveAndFail(save: SavePassphrase): Promise<void> {
  await save("new");
  throw new HsmError("ERR_ABORTED", "failed");
}

describe("the output file for a newly generated passphrase", function () {
  this.timeout(60_000);
  let dir: string;
  const at = (name: string): string => join(dir, name);
  const paper = (): string => readFileSync(at("paper"), "utf8");
  const thsm = (line: string, first = ""): Promise<Outcome> =>
    run(
      "bash",
      ["-ec", `${first} "$@" ${line}; wait`, "-", process.execPath, ...programOf("thsm")],
      { cwd: dir },
    );

  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "thsm-passphrase-"));
    writeFileSync(at("pin"), "48291673-59302784", { mode: 0o600 });
  });
  afterEach(() => rmSync(dir, { recursive: true }));

  for (const line of [
    `${custodian} paper`,
    `${custodian} link`,
    `${enroll} paper`,
    "custodian create --name anna --out new --passphrase-out paper",
  ]) {
    it(`is not overwritten by thsm ${line}`, async () => {
      writeFileSync(at("paper"), "earlier");
      symlinkSync("paper", at("link"));
      const { code, text } = await thsm(line);
      expect([code, paper(), existsSync(at("new"))]).to.deep.equal([2, "earlier", false]);
      expect(text).to.include("ERR_CONFLICT");
    });
  }

  for (const [what, words, first] of [
    ["a named pipe", "pipe", "mkfifo -m 600 pipe; cat pipe >paper &"],
    ["standard output", "/dev/fd/1 >paper"],
    ["the descriptor of a file", "/dev/fd/3 3>paper"],
    ["the descriptor of a pipe", "/dev/fd/3 3>&1 | cat >paper"],
  ]) {
    it(`may be ${what}`, async () => {
      const { code, text } = await thsm(`${custodian} ${words}`, first);
      expect(code, text).to.equal(0);
      expect(paper()).to.match(passphrase);
    });
  }

  it("may already exist if it is empty, and keeps its passphrase when the enrolment is repeated", async () => {
    writeFileSync(at("paper"), "", { mode: 0o644 });
    expect((await thsm(`${enroll} paper`)).code).to.equal(0);
    const first = paper();
    expect(first).to.match(passphrase);
    expect(statSync(at("paper")).mode & 0o777).to.equal(0o600);
    expect([(await thsm(`${enroll} paper`)).code, paper()]).to.deep.equal([0, first]);
  });

  it("does not block a second run after the first run has failed to create the custodian", async () => {
    mkdirSync(at("new/anna.custodian.toml"), { recursive: true });
    expect((await thsm(`${custodian} paper`)).code).to.not.equal(0);
    rmSync(at("new"), { recursive: true });
    expect((await thsm(`${custodian} paper`)).code).to.equal(0);
  });

  it("is kept after the command fails if the passphrase is already in use", async () => {
    await failure(
      withPassphraseFile(at("paper"), at("new"), saveAndFail, () => true),
      "ERR_ABORTED",
    );
    expect(paper()).to.equal("new\n");
  });

  for (const foreign of ["link", "paper"]) {
    needs(root).it(`is refused behind a link, if another user owns the ${foreign}`, async () => {
      writeFileSync(at("paper"), "", { mode: 0o600 });
      symlinkSync("paper", at("link"));
      lchownSync(at(foreign), 54_321, 54_321);
      await failure(
        withPassphraseFile(at("link"), at("new"), (save) => save("new")),
        "ERR_UNTRUSTED_FILE",
      );
      expect(paper()).to.equal("");
    });
  }

  for (const [what, file, error, first] of [
    ["the key file", "new/anna.custodian.key", "ERR_INVALID_ARGUMENT"],
    ["the public file", "new/anna.custodian.toml", "ERR_INVALID_ARGUMENT"],
    ["beside the key file", "new/paper", "ERR_INVALID_ARGUMENT", "mkdir new;"],
    ["below the key file", "new/a/paper", "ERR_INVALID_ARGUMENT", "mkdir -p new/a;"],
    ["beside it through a link", "a/paper", "ERR_INVALID_ARGUMENT", "mkdir new; ln -s new a;"],
    ["a link to a readable file", "link", "ERR_UNTRUSTED_FILE", "umask 022; : >a; ln -s a link;"],
  ]) {
    it(`must not be ${what}`, async () => {
      expect((await thsm(`${custodian} ${file}`, first)).text).to.include(error);
      expect(existsSync(at("new/anna.custodian.key"))).to.equal(false);
    });
  }

  it("must not be anywhere in /etc, if that has what it opens", async () => {
    await failure(
      withPassphraseFile("/etc/absent/pin", "/etc/thsm", saveAndFail),
      "ERR_INVALID_ARGUMENT",
    );
  });

  it("gets a generated PIN, which opens the identity, and which no output shows", async () => {
    const line = "enroll client ns1 --out new --pin-out";
    for (const refused of [
      "new/pin",
      "paper --recovery-out new/code",
      "paper --recovery-out paper",
    ]) {
      expect((await thsm(`${line} ${refused}`)).code, refused).to.equal(2);
      expect([existsSync(at("paper")), existsSync(at("new"))]).to.deep.equal([false, false]);
    }
    const { code, text } = await thsm(`--json ${line} paper`);
    expect(code, text).to.equal(0);
    const pin = paper().trim();
    expect(pin).to.match(passphrase).and.to.have.length(23);
    expect(text).to.not.include(pin);
    expect(statSync(at("paper")).mode & 0o777).to.equal(0o600);
    await (await readIdentityFile(at("new/identity.json"))).open(pin);
  });

  it("is not written for a PIN that is short enough to guess", async () => {
    writeFileSync(at("pin"), "x".repeat(15));
    expect((await thsm(`${enroll} paper`)).text).to.include("ERR_INVALID_ARGUMENT");
    expect([existsSync(at("paper")), existsSync(at("new"))]).to.deep.equal([false, false]);
  });

  it("is left untouched if another command writes the file meanwhile", async () => {
    const late = withPassphraseFile(at("paper"), at("new"), (save) => {
      writeFileSync(at("paper"), "other");
      return save("new");
    });
    await failure(late, "ERR_CONFLICT");
    expect(paper()).to.equal("other");
  });
});
