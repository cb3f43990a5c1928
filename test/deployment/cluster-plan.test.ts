/** @module The directory of a cluster that an older version made: what it says, and that this works. */
import { mkdtempSync } from "node:fs";
import { cp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { Authority } from "../../src/deployment/tls.js";
import { dayMs } from "../../src/util/durations.js";
import { succeed, type Outcome } from "../support/run.js";
import { runThsm, succeedThsm } from "../support/commands.js";

describe("a cluster's directory without plan.toml", function () {
  this.timeout(60_000);
  let dir: string;
  before(() => (dir = mkdtempSync(join(tmpdir(), "thsm-plan-"))));
  after(() => rm(dir, { recursive: true, force: true }));

  it("makes cluster renew fail with recovery steps, after which renewal uses the existing CA and warns if that CA expires first", async () => {
    const at = (...names: string[]): string => join(dir, ...names);
    const parts: string[] = [];
    await writeFile(at("pin"), "48291673-59302784", { mode: 0o600 });
    for (const [role, name, ...more] of [
      ["node", "n1"],
      ["node", "n2"],
      ["client", "alice", "--pin-source", at("pin")],
      ["server", "nats", "--host", "127.0.0.1"],
    ] as const) {
      const own = ["--role", role, "--name", name, "--out", at(name), ...more];
      await succeedThsm(["identity", "create", ...own]);
      parts.push(at(name, `${name}.public.toml`));
    }
    const create = async (out: string): Promise<unknown> =>
      succeedThsm([
        "cluster",
        "create",
        "--out",
        at(out),
        "--name",
        "zones",
        "--token",
        "dns=alice",
        ...parts,
      ]);
    await create("cluster");
    await rm(at("cluster", "plan.toml"));
    const renew = (of: string): Promise<Outcome> => runThsm(["cluster", "renew", "--dir", at(of)]);
    const refused = await renew("cluster");
    expect(refused.code).to.equal(2);
    expect(refused.text)
      .to.contain("thsm cluster create --out ./next")
      .and.to.contain("If plan.toml is lost");

    await create("next");
    for (const file of await readdir(at("cluster", "ca"))) {
      await cp(at("cluster", "ca", file), at("next", "ca", file));
    }
    const renewed = await renew("next");
    expect(renewed.code, renewed.text).to.equal(0);
    const ca = at("cluster", "n1", "ca.pem");
    for (const name of ["n1", "n2", "alice"]) {
      expect(await readFile(at("next", name, "ca.pem"), "utf8")).to.equal(
        await readFile(ca, "utf8"),
      );
      await succeed("openssl", ["verify", "-CAfile", ca, at("next", name, "cert.pem")]);
    }

    expect(renewed.text).not.to.include("the CA expires");
    const { now } = Date;
    Date.now = () => now() - (30 * 365 - 824) * dayMs;
    const { cert, key } = Authority.create("old").pem;
    Date.now = now;
    await writeFile(at("next", "ca", "ca.crt"), cert);
    await writeFile(at("next", "ca", "ca.key"), key);
    const late = await renew("next");
    expect(late.code, late.text).to.equal(0);
    expect(late.text).to.match(/warning: the CA expires on .* --new-ca/);
  });
});
