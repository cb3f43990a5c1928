/** @module The package does not replace programs that run without a roster, or that are older than release 0.7.0. systemd is a stand-in. */
import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { packageFolder } from "../../src/base/package.js";
import { releasedFolder } from "../released/releases.js";
import { run, succeed } from "../support/run.js";

describe("the preinst script of the package", () => {
  let dir: string;
  before(async () => void (dir = await mkdtemp(join(tmpdir(), "thsm-preinst-"))));
  after(() => rm(dir, { recursive: true }));

  async function exitCode(
    kind: string,
    action: string,
    isActive: boolean,
    from = "0.7.0+git1",
  ): Promise<unknown> {
    await succeed("tar", ["-C", dir, "-xzf", join(releasedFolder, `0.6.0-${kind}.tar.gz`), "./n1"]);
    await mkdir(join(dir, "bin"), { recursive: true });
    await writeFile(join(dir, "bin/systemctl"), `exit ${isActive ? 0 : 3}\n`, { mode: 0o755 });
    const script = (await readFile(`${packageFolder}/packaging/deb/threshold-hsm.preinst`, "utf8"))
      .replace("/run/systemd/system", dir)
      .replace("/etc/thsm", join(dir, "n1"));
    const env = { PATH: `${dir}/bin:/usr/bin:/bin` };
    return (await run("sh", ["-c", script, "preinst", action, from], { env })).code;
  }

  it("refuses only an upgrade of a running member without a roster", async () => {
    expect(await exitCode("no-roster", "upgrade", true)).to.equal(1);
    expect(await exitCode("no-roster", "upgrade", false)).to.equal(0);
    expect(await exitCode("no-roster", "install", true)).to.equal(0);
    expect(await exitCode("roster", "upgrade", true)).to.equal(0);
  });

  it("refuses to replace a running member of a release before 0.7.0", async () => {
    expect(await exitCode("roster", "upgrade", true, "0.6.0+git1")).to.equal(1);
    expect(await exitCode("roster", "upgrade", false, "0.6.0+git1")).to.equal(0);
  });
});
