/** @module packaging/build-repository with real GnuPG and apt. Both keep all their files in the test's directory. */
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { packageFolder } from "../../../src/base/package.js";
import { installed, needs } from "../../support/needs.js";
import { run, type Outcome } from "../../support/run.js";

/** apt reads its configuration before its options, so only APT_CONFIG keeps the machine's hooks out. */
const functions = String.raw`
package() {
  mkdir -p root/DEBIAN
  printf '%s\n' 'Package: example' "Version: $1" 'Architecture: all' 'Maintainer: none' "Description: $2" >root/DEBIAN/control
  dpkg-deb --build root "$2.deb" >/dev/null
}
publish() { "$PROJECT/packaging/build-repository" "$@"; }
trust() { echo "deb [signed-by=$PWD/$1] copy:$PWD/repository ./" >apt/etc/apt/sources.list; }
apt() { apt-get -q -o Dir="$PWD/apt" -o Dir::State::status=/dev/null -o APT::Sandbox::User="$(id -un)" "$@"; }
fetch() { apt update --error-on=any && apt download "$1"; }
`;

const prepare = `mkdir -p apt/etc/apt/{preferences,sources.list}.d apt/var/lib/apt/lists/partial apt/var/cache/apt/archives/partial
echo "Dir \\"$PWD/apt\\";" >"$APT_CONFIG"
package 0.5.0+node24.9.0 old; package 0.5.0+node24.24.0 new
publish ada@example.org repository old.deb; trust repository/threshold-hsm.asc`;

const tools = ["apt-get", "gpg", "gpg-agent"].map((program) => installed(program));

needs(...tools).describe("the apt repository that packaging/build-repository writes", function () {
  this.timeout(120_000);
  let keys: string, cwd: string;

  function shell(script: string): Promise<Outcome> {
    const env = {
      PATH: process.env["PATH"],
      PROJECT: packageFolder,
      GNUPGHOME: keys,
      APT_CONFIG: join(cwd, "apt.conf"),
    };
    // With a socket as its input and no SHLVL, bash would read ~/.bashrc.
    return run("bash", ["--norc", "-ec", `umask 022; ${functions}${script}`], { cwd, env });
  }

  async function succeeds(script: string): Promise<string> {
    const { code, text } = await shell(script);
    expect(code, text).to.equal(0);
    return text;
  }

  before(async () => {
    cwd = keys = mkdtempSync(join(tmpdir(), "thsm-gpg-"));
    await succeeds(`for name in ada bob; do
      gpg --batch --passphrase '' --quick-generate-key $name@example.org ed25519 sign never; done`);
  });
  after(async () => {
    cwd = keys;
    await shell("gpgconf --kill gpg-agent");
    rmSync(keys, { recursive: true, force: true });
  });
  beforeEach(async () => {
    cwd = mkdtempSync(join(tmpdir(), "thsm-apt-"));
    await succeeds(prepare);
  });
  afterEach(() => rmSync(cwd, { recursive: true }));

  it("gives apt the newest package, and keeps the earlier one", async () => {
    await succeeds(`fetch example; cmp old.deb example_*.deb; rm example_*.deb
      publish ada@example.org repository new.deb old.deb
      fetch example; cmp new.deb example_*.deb; rm example_*.deb
      fetch example=0.5.0+node24.9.0; cmp old.deb example_*.deb`);
  });

  for (const [what, script, message] of [
    [
      "another key",
      "publish bob@example.org other old.deb; trust other/threshold-hsm.asc",
      "is not signed",
    ],
    ["an edited release", "sed -i s/^Label/Suite/ repository/InRelease", "is not signed"],
    ["an edited list", "sed -i s/old/odd/ repository/{Packages,by-hash/*/*}", "Hash Sum mismatch"],
    ["a replaced package", "cp new.deb repository/pool/*.deb", "Hash Sum mismatch"],
  ] as const) {
    it(`is refused by apt with ${what}`, async () => {
      const { code, text } = await shell(`${script}; fetch example`);
      expect(text).to.include(message);
      expect(code).to.equal(100);
    });
  }

  for (const [what, script, message] of [
    ["an unknown key", "publish eve@example.org repository new.deb", "no secret key"],
    ["an ambiguous key", "publish example.org repository new.deb", "matches several keys"],
    ["a file that is no package", "publish ada@ repository new.deb apt.conf", "cannot read apt.c"],
    [
      "another package of a published version",
      "package 0.5.0+node24.9.0 other; publish ada@ repository new.deb other.deb",
      "with the same version",
    ],
    ["no packages", "publish ada@ empty", "would be empty"],
  ] as const) {
    it(`is left unchanged after ${what}`, async () => {
      const state = async (): Promise<string> =>
        (await succeeds("ls -R repository")) +
        readFileSync(join(cwd, "repository/InRelease"), "utf8");
      const earlier = await state();
      const { code, text } = await shell(script);
      expect(text)
        .to.match(/^packaging\/build-repository: .*\n$/)
        .and.include(message);
      expect(code).to.equal(1);
      expect(await state()).to.equal(earlier);
    });
  }
});
