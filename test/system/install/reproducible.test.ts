/** @module Two sites build the same packages, in other directories and on other days. */
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { packageFolder } from "../../../src/base/package.js";
import { installed, need, needs, slow } from "../../support/needs.js";
import { run, succeed } from "../../support/run.js";

const clone = need(existsSync(join(packageFolder, ".git")), "a clone");

describe("a reproducible build", function () {
  this.timeout(1_800_000);
  let cwd: string;
  beforeEach(() => void (cwd = mkdtempSync(join(tmpdir(), "thsm-reproducible-"))));
  afterEach(() => rmSync(cwd, { recursive: true, force: true }));

  async function shell(script: string): Promise<string> {
    const options = { cwd, timeoutMs: 1_800_000 };
    const { stdout } = await succeed("bash", ["-ec", script, packageFolder], options);
    return stdout.toString("utf8");
  }

  it("of the PKCS#11 module gives the same file in any build directory", async () => {
    await shell(`for site in one "the other"; do
        cp -R "$0/src/pkcs11-bridge/module" "$site"; make -s -C "$site" BUILD=out out/obj/log.o
      done
      cmp one/out/obj/log.o "the other/out/obj/log.o"`);
  });

  needs(installed("go")).it(
    "of nats-server contains no build paths, and links no C library",
    async () => {
      expect(await shell(`go version -m "$("$0/packaging/build-nats-server")"`))
        .to.include("-trimpath=true")
        .and.include("CGO_ENABLED=0");
    },
  );

  for (const [settings, message] of [
    [{ THSM_NATS_VERSION: "v2.99.0" }, "set THSM_NATS_SUM"],
    [{ THSM_NATS_VERSION: "v2.99.0-RC.1" }, "must be a release"],
    [{ THSM_NATS_GO: "local" }, "must be a release"],
    [{ THSM_NATS_SUM: "h1:other" }, "check the checksum"],
  ] as const) {
    needs(installed("go")).it(
      `of nats-server refuses the build settings ${JSON.stringify(settings)}`,
      async () => {
        const env = { ...process.env, ...settings };
        const { code, text } = await run(`${packageFolder}packaging/build-nats-server`, [], {
          env,
        });
        expect(text).to.include(message);
        expect(code).to.equal(1);
      },
    );
  }

  // The sources have no .git, so that the test also covers uncommitted changes. Only the second site builds nats-server.
  needs(slow, clone, ...["go", "dpkg-deb", "faketime"].map((program) => installed(program))).it(
    "of the Debian packages gives identical files in another directory and on a later day",
    async () => {
      const sums = await shell(`copy() {
          mkdir -p "$1/.tools"; git -C "$0" ls-files -z | tar -c -C "$0" --null -T - | tar -x --no-same-permissions -C "$1"
          cp -a "$0/node_modules" "$1"; ln -s "$0"/.tools/{node,site} "$1/.tools"
        }
        (copy one; cd one; ln -s "$0/.tools/packaged" .tools; node bin/build.js; packaging/build-deb) >&2
        (umask 077; export TZ=Asia/Tokyo; copy "other site/clone"; cd "other site/clone"
          node bin/build.js; packaging/build-nats-server; faketime -f +3d packaging/build-deb) >&2
        for site in one "other site/clone"; do (cd "$site/dist/deb"; sha256sum *); done`);
      const lines = sums.trim().split("\n");
      expect(lines.slice(3)).to.deep.equal(lines.slice(0, 3));
      expect(sums)
        .to.match(/ threshold-hsm_\S+\+node[\d.]+_/)
        .and.match(/ threshold-hsm-nats_\S+\+nats[\d.]+\+go[\d.]+_/);
    },
  );
});
