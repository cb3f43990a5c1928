/** @module How bin/setup gets system packages for an ordinary user. apt is real, and reads a repository of the test's own. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { packageFolder } from "../../../src/base/package.js";
import { installed, needs, root } from "../../support/needs.js";
import { run, succeed, type Outcome } from "../../support/run.js";

/** The program `greet` needs a library from another package. */
const repository = String.raw`
mkdir -p repository greet/usr/sbin libgreet/usr/lib/$HOSTTYPE-linux-gnu
library=$_/libgreet.so
echo 'const char *greeting(void) { return "hello"; }' | cc -x c - -shared -fPIC -Wl,-soname,libgreet.so -o $library
echo 'int puts(const char *); const char *greeting(void); int main(void) { puts(greeting()); }' |
  cc -x c - -x none $library -o greet/usr/sbin/greet
for name in greet libgreet; do
  mkdir -p $name/DEBIAN
  printf '%s\n' "Package: $name" 'Version: 1' 'Architecture: all' 'Maintainer: none' 'Description: none' >$name/DEBIAN/control
  [ $name != greet ] || echo 'Depends: libgreet' >>$name/DEBIAN/control
  file=repository/$name.deb
  dpkg-deb --build $name $file
  printf '%s\n' "$(cat $name/DEBIAN/control)" "Filename: $name.deb" "Size: $(wc -c <$file)" \
    "SHA256: $(sha256sum $file | cut -c 1-64)" '' >>repository/Packages
done
echo "deb [trusted=yes] copy:$PWD/repository ./" >sources.list
echo "Dir::Etc { sourcelist \"$PWD/sources.list\"; sourceparts \"-\"; };" >apt.conf`;

needs(installed("apt-get"), installed("script")).describe("bin/setup without root", () => {
  let dir: string;
  beforeEach(async () => {
    dir = mkdtempSync(join(tmpdir(), "thsm-setup-"));
    const script = `umask 022; ${repository}
      mkdir -p stubs "my clone/.tools/bin"; cp -R "$0/bin" "my clone"
      printf '#!/bin/sh\necho "sudo got: $*"' | install /dev/stdin stubs/sudo
      [ $UID != 0 ] || chown -R nobody .`;
    await succeed("bash", ["-ec", script, packageFolder], { cwd: dir });
  });
  afterEach(() => rmSync(dir, { recursive: true }));

  /** With an answer, the script runs at a terminal. */
  function provide(line: string, { before = "", answer = "" } = {}): Promise<Outcome> {
    const cwd = join(dir, "my clone");
    writeFileSync(join(cwd, "bin/lib/packages.txt"), `${line}\n`);
    const env = {
      PATH: `${cwd}/.tools/bin:${dir}/stubs:/usr/bin`,
      APT_CONFIG: join(dir, "apt.conf"),
      SCRIPT: `set -euo pipefail; . bin/lib/common.sh; . bin/lib/packages.sh; ${before}
        provide_packages "quickstart system opendnssec"; ! has greet || greet`,
    };
    const user = root === false ? ["--reuid=nobody", "--regid=nogroup", "--clear-groups"] : [];
    const shell = answer === "" ? ["sh", "-c"] : ["script", "/dev/null", "-qec"];
    return run("setpriv", [...user, ...shell, 'bash -c "$SCRIPT"'], { cwd, env, input: answer });
  }
  const greet = "quickstart greet greet greet-rpm";

  it("unpacks a missing program's Debian package with its libraries, and does not unpack it again", async () => {
    expect((await provide(greet)).text).to.match(/^hello\n.*unpacking greet /);
    expect((await provide(greet)).text).to.equal("hello\n");
  });

  it("prefers a program that is later installed on the system to the copy that it has unpacked", async () => {
    await provide(greet);
    writeFileSync(join(dir, "stubs/greet"), "#!/bin/sh\necho installed", { mode: 0o755 });
    expect((await provide(greet)).text).to.equal("installed\n");
  });

  it("only unpacks system packages, and installs none, when npm runs it during an installation", async () => {
    const { text } = await provide(greet, { before: "only_unpacks=1", answer: "y\n" });
    expect(text).to.include("hello").and.not.include("sudo");
  });

  it("reports how to repair a clone in which root has built", async () => {
    const { code, text } = await provide(greet, { before: "mkdir -m 555 dist; make_tools_folder" });
    expect(code).to.equal(1);
    expect(text).to.match(/cannot write to .*dist\..* chown -hR \S+: '.*my clone'/);
  });

  it("runs sudo only after a yes at the terminal", async () => {
    const { text } = await provide(greet, { answer: "y\n" });
    expect(text).to.include("sudo got: bin/lib/apt-install greet").and.not.include("unpacking");
    const declined = await provide(greet, { answer: "\n" });
    expect(declined.text).to.include("hello").and.not.include("sudo got");
  });

  it("continues without an optional package that the distribution lacks", async () => {
    const line = "opendnssec absent absent -";
    expect((await provide(line)).text).to.include("no package absent, so its tests are skipped");
    expect(await provide(line)).to.include({ code: 0, text: "" });
  });

  it("tries again to get an optional package after an outage of the package repository", async () => {
    const line = "opendnssec greet greet -";
    const during = await provide(line, { before: "mv ../repository ../away" });
    expect(during.text).to.include("cannot read all its sources");
    const later = await provide(line, { before: "mv ../away ../repository" });
    expect(later.text).to.include("apt-get install greet");
  });

  for (const [what, line, before, advice] of [
    ["a package that needs root", "system greet greet -", "", "apt-get install greet\n"],
    ["a required package that apt lacks", "quickstart absent absent -", "", "no package absent:"],
    ["an unreachable source", greet, "rm -r ../repository", "the network"],
    ["the packages of dnf", greet, 'has() { [ "$1" = dnf ]; }', "dnf install greet-rpm\n"],
    ["the programs on another distribution", greet, "has() { false; }", "try again: greet\n"],
  ] as const) {
    it(`stops and names ${what}`, async () => {
      const { code, text } = await provide(line, { before });
      expect(code, text).to.equal(1);
      expect(text).to.include(advice);
    });
  }
});

describe("the README's commands on an unsupported operating system", () => {
  it("stop with a one-line error message", async () => {
    const pretend =
      'data:text/javascript,Object.defineProperty(process,"platform",{value:"darwin"})';
    const check = join(packageFolder, "bin/check-system.js");
    const { code, text } = await run(process.execPath, ["--import", pretend, check]);
    expect(code).to.equal(1);
    expect(text).to.match(/^Threshold HSM needs Linux: .*\n$/);
  });
});
