/** @module What the PKCS#11 module owes to the program that loads it, whatever the program, its logger or the daemon does. */
import { expect } from "chai";
import { once } from "node:events";
import { cka, ckr } from "../../src/pkcs11-bridge/ckr.js";
import { Writer } from "../../src/pkcs11-bridge/rpc/codec.js";
import { mountNamespaces, needs } from "../support/needs.js";
import { Bench, buildModule, finished, guestPaths, type Outcome } from "./harness.js";
import { after, never, ScriptedDaemon, type Script } from "./scripted-daemon.js";

describe("the PKCS#11 module inside a host application", function () {
  this.timeout(180_000);
  let bench: Bench;
  let daemon: ScriptedDaemon;

  before(buildModule);
  beforeEach(async () => {
    bench = new Bench(3);
    daemon = await ScriptedDaemon.listen(bench.socket);
  });
  afterEach(async () => {
    daemon.close();
    await bench.close();
  });

  async function expectScenario(...parameters: string[]): Promise<Outcome> {
    const [program, module] = guestPaths("asan");
    const outcome = await bench.run(program, [module, ...parameters]);
    expect(outcome.code, outcome.stderr).to.equal(0);
    return outcome;
  }

  it("lets the application cancel its threads at any time", async () => {
    const [program, module] = guestPaths("plain");
    const { code, stderr } = await bench.run(program, [module, "cancelled"]);
    expect(code, stderr).to.equal(0);
  });

  needs(mountNamespaces()).describe("when it writes to syslog", () => {
    for (const [name, scenario] of [
      ["does not block on a syslog daemon that has stopped reading", "stopped-logger"],
      ["reaches a syslog daemon that listens on a stream socket", "stream-logger"],
      ["keeps no file descriptor that the application may close and reuse", "closed-descriptors"],
    ] as const) {
      it(name, async () => {
        delete bench.environment["THSM_PKCS11_DEBUG"];
        const [program, module] = guestPaths("plain");
        const user = process.getuid?.() === 0 ? [] : ["--user", "--map-root-user"];
        const parameters = [...user, "--mount", program, module, scenario];
        const { code, stderr } = await bench.run("unshare", parameters);
        expect(code, stderr).to.equal(0);
      });
    }
  });

  it("logs to any kind of standard error without blocking or raising a signal", async () => {
    await expectScenario("standard-error");
  });

  it("lets threads take turns if the daemon allows fewer connections than there are threads", async () => {
    daemon.limit = 4;
    daemon.script = { sign: after(5) };
    await expectScenario("turns");
  });

  it("reads the list of keys once for all threads that search", async () => {
    daemon.script = { keys: after(200) };
    await expectScenario("searches");
    // One for those who came first, one for those who came while it was read.
    expect(daemon.count("keys")).to.be.at.most(3);
  });

  it("caches a list of keys in little more memory than the list's encoded size", async () => {
    const [attributes, objects, pages] = [128, 1000, 8];
    const empty = (_: unknown, type: number): Buffer =>
      new Writer()
        .u32(type + 1)
        .u8(0)
        .u16(0)
        .finish();
    const objectClass = new Writer().u32(cka.CLASS).u8(2).bytes(Buffer.alloc(8)).finish();
    const rest = Array.from({ length: attributes - 1 }, empty);
    const object = Buffer.concat([objectClass, ...rest]);
    let handle = 2n;
    const page = (): Buffer => {
      const head = new Writer()
        .fixed(Buffer.alloc(16, 1))
        .u8(1)
        .u32(objects * pages)
        .u16(objects);
      for (let i = 0; i < objects; i++) head.u64(handle++).u16(attributes).fixed(object);
      return head.finish();
    };
    daemon.script = { keys: page };
    const [program, module] = guestPaths("plain");
    const { code, stdout, stderr } = await bench.run(program, [module, "memory"]);
    expect(code, stderr).to.equal(0);
    expect(daemon.count("keys")).to.equal(pages);
    expect(Number(stdout) * 1024).to.be.below(2.5 * page().length * pages);
  });

  it("logs an unsupported mechanism once, with the supported ones, and notifies the daemon", async () => {
    const { stderr } = await expectScenario("mechanisms");
    expect(stderr.trim().split("\n")).to.have.length(3);
    expect(stderr)
      .to.match(
        /CKM_DSA_KEY_PAIR_GEN, but this token supports CKM_RSA_PKCS_KEY_PAIR_GEN, .*: configure/,
      )
      .and.match(/CKM_DSA, but this token supports CKM_RSA_PKCS, .*CKM_EDDSA\n/)
      .and.match(/CKM_SHA1_RSA_PKCS, but the key's policy allows CKM_RSA_PKCS\n/);
    const notes = daemon.requests.filter(({ op }) => op === "note");
    expect(notes.map(({ body }) => body.at(-1))).to.deep.equal([4, 5, 6]);
  });

  /** One signature, after which the daemon does as the script says: its result, and how long it took. */
  async function signOnce(connections: number, script: Script): Promise<[string, number]> {
    const [program, module] = guestPaths("plain");
    const child = bench.spawn(program, [module, "sign-once", String(connections)]);
    const outcome = finished(child);
    await once(child.stdout ?? child, "data");
    daemon.script = script;
    daemon.requests.length = 0;
    child.stdin?.end("\n");
    return result(await outcome);
  }

  function result({ code, stdout, stderr }: Outcome): [string, number] {
    expect(code, stderr).to.equal(0);
    const [, value = "", ms] = /(0x\w+) (\d+)\n$/.exec(stdout) ?? [];
    return [value, Number(ms)];
  }

  const deviceError = `0x${ckr.DEVICE_ERROR.toString(16)}`;

  it("fails a signing call that times out, without resending it on the module's other connections", async () => {
    const [value, ms] = await signOnce(16, { sign: never });
    expect(value).to.equal(deviceError);
    expect(ms).to.be.at.least(2900);
    expect(daemon.count("sign")).to.equal(1);
  });

  it("applies one deadline to a call, including all of the call's retries", async () => {
    // A daemon that was restarted, and takes its time to see that the login is good.
    // The signature comes too late for the call's deadline, and in time for a renewed one.
    let asked = 0;
    const [value, ms] = await signOnce(0, {
      sign: () => (asked++ === 0 ? ckr.USER_NOT_LOGGED_IN : after(2800)()),
      resume: after(2000),
    });
    expect(value).to.equal(deviceError);
    expect(ms).to.be.at.least(2900);
    expect(daemon.requests.at(-1)?.timeoutMs).to.be.below(1100);
  });

  it("does not keep resending a PIN to a daemon that crashes on it", async () => {
    daemon.script = { login: () => "hang up" };
    const [value] = result(await expectScenario("login"));
    expect(value).to.equal(deviceError);
    expect(daemon.count("login")).to.equal(2);
  });

  it("does not retry a login faster, or give up sooner, when signals interrupt the delay between retries", async () => {
    daemon.script = { login: () => "retry" };
    const [value, ms] = result(await expectScenario("signals"));
    expect(value).to.equal(deviceError);
    expect(ms).to.be.at.least(2900);
    // After 20, 40, 80, 160, 320 and from then on 500 ms.
    expect(daemon.count("login")).to.be.within(3, 12);
  });
});
