/** @module Who may connect, whatever the socket's permissions say. Needs root, as CI has. */
import { chmodSync, cpSync, existsSync } from "node:fs";
import { expect } from "chai";
import { silentLogger } from "../../src/base/log.js";
import { Pkcs11Server } from "../../src/pkcs11-bridge/server.js";
import { Bench, buildModule, modulePath, pin } from "./harness.js";
import { helloPayload, RawModule } from "./raw-module.js";
import { mountNamespaces, needs, root } from "../support/needs.js";

const nobody = ["--reuid", "65534"];

needs(root).describe("the users that may connect to the daemon", function () {
  this.timeout(120_000);
  let bench: Bench;

  before(buildModule);
  beforeEach(() => {
    // A module that waited for its timeout would never report an error.
    bench = new Bench(3600);
    chmodSync(bench.directory, 0o755);
    // The build may lie below a directory that others cannot enter.
    cpSync(modulePath, bench.path("module.so"));
  });
  afterEach(() => bench.close());

  const login = async (
    gid: string,
    others = "--clear-groups",
  ): Promise<{ code: number; text: string }> => {
    const user = [...nobody, "--regid", gid, others];
    const tool = ["pkcs11-tool", "--module", bench.path("module.so"), "--token-label", "dns"];
    const what = ["--login", "--pin", pin, "--list-objects"];
    const { code, stdout, stderr } = await bench.run("setpriv", [...user, ...tool, ...what]);
    return { code, text: stdout + stderr };
  };

  it("exclude unlisted users, even if the socket's mode admits everyone", async () => {
    await bench.startDaemon({ socketMode: 0o666, peers: [] });
    const { code, text } = await login("65534");
    expect(code, text).to.not.equal(0);
    expect(text)
      .to.match(/refuses the user of this process/)
      .and.match(/CKR_DEVICE_ERROR/);
  });

  it("are accepted as soon as the socket exists", async () => {
    for (let round = 0; round < 50; round++) {
      const socketPath = bench.path(`early-${round}.sock`);
      const many = {
        maxConnections: 9,
        maxConnectionsPerUser: 9,
        maxConnectionsPerApplication: 9,
      };
      const server = new Pkcs11Server({
        ...many,
        socketPath,
        socketMode: 0o600,
        peers: [],
        drainMs: 100,
        log: silentLogger,
        client: () => undefined,
      });
      const listening = server.listen();
      while (!existsSync(socketPath)) await new Promise(setImmediate);
      const module = await RawModule.dial(socketPath);
      module.send(helloPayload());
      const greeting = (await module.receive())?.at(-1);
      await listening;
      module.close();
      await server.close();
      // A module that knows of an outage tries only once, so a closed connection would fail its call.
      expect(greeting, "welcome").to.equal(0);
    }
  });

  it("are root, the daemon's own user, and the users that the configuration lists", async () => {
    await bench.startDaemon({ socketMode: 0o666, peers: ["nobody"] });
    const { code, text } = await login("65534");
    expect(code, text).to.equal(0);
    expect((await bench.pkcs11Tool("--list-objects")).code).to.equal(0);
  });

  needs(mountNamespaces()).it("include the socket's group if its mode allows that", async () => {
    // A daemon of systemd's with ProtectProc=invisible sees no other user's processes.
    const alone = 'mount -t proc -o hidepid=invisible proc /proc && exec setpriv "$@"';
    const user = ["--regid", "1", "--clear-groups", "--bounding-set=-sys_ptrace"];
    bench.launcher = ["unshare", "--mount", "sh", "-c", alone, "sh", ...user];
    await bench.startDaemon({ socketMode: 0o660 });
    for (const [first, others] of [["1"], ["65534", "--groups=7,1"]] as const) {
      const { code, text } = await login(first, others);
      expect(code, text).to.equal(0);
    }
  });
});
