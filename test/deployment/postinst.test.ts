/** @module The package corrects what an earlier `thsm knot setup` wrote. It installs into a directory here. */
import { chmod, mkdir, mkdtemp, readFile, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { packageFolder } from "../../src/base/package.js";
import { signerConfig } from "../../src/knot/generate.js";
import { installed, needs } from "../support/needs.js";
import { succeed } from "../support/run.js";

needs(installed("dpkg")).describe("the postinst script of the package", () => {
  let dir: string;
  before(async () => void (dir = await mkdtemp(join(tmpdir(), "thsm-postinst-"))));
  after(() => rm(dir, { recursive: true }));

  it("gives a signer of release 0.7.0 the parent-delay of a new one", async () => {
    const none = { source: [], secondary: [], catalog: [], zone: [], policy: {} };
    const layout = { ...none, parent: ["192.0.2.53"], storage: "/var/lib/knot", keystore: "" };
    const [text, file] = [signerConfig(layout, 30_406), join(dir, "etc/knot/thsm.conf")];
    await mkdir(join(dir, "etc/knot"), { recursive: true });
    await writeFile(file, text.replace(/parent-delay: .*/, "parent-delay: 1h"));
    await chmod(file, 0o640);
    await writeFile(join(dir, "systemd-sysusers"), "", { mode: 0o755 });
    const script = join(packageFolder, "packaging/deb/threshold-hsm.postinst");
    const env = { DPKG_ROOT: dir, PATH: `${dir}:/usr/bin:/bin` };
    await succeed("sh", [script, "configure", "0.7.0+git1"], { env });
    expect(await readFile(file, "utf8")).to.equal(text);
    expect((await stat(file)).mode & 0o777).to.equal(0o640);
  });
});
