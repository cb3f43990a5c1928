import { mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { createCustodian } from "../../../src/keys/custodians/key-file.js";
import { failure } from "../../support/errors.js";

describe("the directory of a new custodian's files", function () {
  this.timeout(60_000);
  let base: string;
  beforeEach(() => {
    base = mkdtempSync(join(tmpdir(), "thsm-custodian-"));
  });
  afterEach(() => rmSync(base, { recursive: true }));

  it("is created for its owner alone if it is missing", async () => {
    const dir = join(base, "new/anna");
    await createCustodian(dir, "anna");
    expect(readdirSync(dir)).to.have.members(["anna.custodian.key", "anna.custodian.toml"]);
    expect(statSync(dir).mode & 0o777).to.equal(0o700);
  });

  it("is named in the error if it cannot be created, before any passphrase is shown", async () => {
    const file = join(base, "file");
    writeFileSync(file, "");
    const codes: string[] = [];
    const keep = (code: string): Promise<void> => Promise.resolve(void codes.push(code));
    for (const dir of [file, join(file, "below")]) {
      const error = await failure(createCustodian(dir, "anna", keep), "ERR_INVALID_ARGUMENT");
      expect(error.message).to.include(`cannot write to the directory ${dir} `);
    }
    expect(codes).to.deep.equal([]);
  });
});
