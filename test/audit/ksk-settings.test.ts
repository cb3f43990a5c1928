/** @module What accounting.toml accepts. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { readAccounting, type Accounting } from "../../src/audit/accounting/ksk-settings.js";
import { failure } from "../support/errors.js";

describe("accounting.toml", () => {
  let dir: string;
  before(async () => (dir = await mkdtemp(join(tmpdir(), "thsm-accounting-"))));
  after(() => rm(dir, { recursive: true }));

  async function read(line: string): Promise<Accounting> {
    const text = `zones = ["a.test"]\nservers = ["192.0.2.1"]\n${line}\n`;
    await writeFile(join(dir, "accounting.toml"), text, { mode: 0o644 });
    return await readAccounting(join(dir, "auditor.toml"));
  }
  const [key, digest] = [`${"k".repeat(56)} ${"K".repeat(30)}==`, `${"A".repeat(56)} 01234567`];

  it("takes a key or a digest as dig prints it", async () => {
    const { keys } = await read(`keys = ["257 3 13 ${key}", "12345 13 2 ${digest}", "${key}"]`);
    expect(keys).to.deep.equal([key, digest, key].map((one) => one.replace(" ", "")));
  });

  it("is optional, and may still have the dealers of release 0.6.0", async () => {
    expect((await readAccounting(join(dir, "elsewhere/auditor.toml"))).zones.size).to.equal(0);
    expect(await read('dealers = ["ns1"]')).to.deep.include({
      zones: new Map([["a.test.", []]]),
      servers: ["192.0.2.1"],
    });
  });

  it("takes the zones to discard in any spelling", async () => {
    expect((await read('discard = ["B.test"]')).discard).to.deep.equal(["b.test."]);
  });

  it("refuses an ambiguous duration, and a declaration that can match no key", async () => {
    expect((await read('grace = "5m"')).graceMs).to.equal(300_000);
    const declarations = [`DNSKEY 257 3 13 ${key}`, `13 ${key}`, `1 13 1 ${"A".repeat(40)}`];
    for (const line of ['grace = "5M"', ...declarations.map((one) => `keys = ["${one}"]`)])
      await failure(() => read(line), "ERR_INVALID_CONFIG");
  });
});
