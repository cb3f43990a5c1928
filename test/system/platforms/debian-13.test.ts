/** @module The source on Debian 13, whatever system runs the tests. `tools/fresh-system` also runs `npm test` there. */
import { readFileSync } from "node:fs";
import { expect } from "chai";
import { bootableHosts, Hosts } from "../../support/hosts.js";
import { needs, slow } from "../../support/needs.js";
import { procedure } from "../../support/steps.js";

/** Too long for a Unix socket, and with characters that a shell, a URI or Knot's configuration would interpret. */
const directory = `/home/ada/My Projects/Ada's #1 (für ${"long ".repeat(16)}paths)`;
const release = /^node_version=(.+)$/m.exec(readFileSync("packaging/node.pin", "utf8"))![1];
/** Debian's own is too old. */
const node = `.tools/node/${release}/node_modules/node-linux-${process.arch}/bin/node`;

needs(bootableHosts()).describe("the source on Debian 13", function () {
  this.timeout(1_200_000);
  const step = procedure();
  let hosts: Hosts;
  const run = (script: string): Promise<string> => hosts.on("pc", `cd "${directory}"; ${script}`);

  before(async () => {
    hosts = new Hosts();
    await hosts.tool("up", "pc");
    const source = ["bin", "examples", "package.json", "src", "test", "tools"];
    await hosts.copyTo(
      "pc",
      directory,
      ...source,
      "dist/programs",
      "dist/src",
      "node_modules/node-api-headers",
      node,
    );
    await run(`useradd ada; apt-get install -y gcc libc6-dev make pkgconf libp11-kit-dev libssl-dev valgrind \\
      libatomic1 nats-server knot knot-dnssecutils bind9-utils`);
    await run(`install ${node} /usr/local/bin`);
    expect(await run("cat /etc/debian_version")).to.match(/^13\./);
  });
  after(() => hosts.close());

  step("compiles without a warning, into files that Debian 12 can load", async () => {
    await run("tools/compile-all /root/built");
    const symbols = await run("readelf --version-info /root/built/*.{so,node}");
    const minors = [...symbols.matchAll(/GLIBC_2\.(\d+)/g)].map(([, minor]) => Number(minor));
    expect(Math.max(...minors)).to.be.within(17, 36);
  });

  // The gate itself starts with the quickstart.
  needs(slow).using(step)(
    "runs the quickstart for an ordinary user in a directory whose path has unusual characters",
    async () => {
      // The host cannot download npm packages, so the JavaScript comes from this machine's build.
      await run(`install -D -t dist/module /root/built/*.so; cp /root/built/*.node dist/programs
      echo '#!/bin/sh' >bin/setup; chown -R ada: /home/ada`);
      // A small zone saves minutes.
      await run(
        `printf '%s\\n' "echo '@ SOA ns1 root 1 1h 15m 1w 1h" '@ NS ns1' "ns1 A 192.0.2.1'" >examples/zone.sh`,
      );
      expect(await run("sudo -u ada sh -c 'umask 002; bin/quickstart'"))
        .to.match(/^restarting only n5.* \d+ signatures, valid$/m)
        .and.match(/daemon +nodes n2, n4, n5 are down or unreachable; signing needs 3 of 5 nodes/)
        .and.match(/clean: \d+ signatures are valid/);
      expect(await run("find . /var/tmp -maxdepth 1 -name '*quickstart*'")).to.equal("");
    },
  );
});
