import { expect } from "chai";
import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { chmodSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type Socket } from "node:net";
import { Bench, buildModule, finished, modulePath } from "./harness.js";
import { ckr } from "../../src/pkcs11-bridge/ckr.js";
import { after as answerAfter, ScriptedDaemon } from "./scripted-daemon.js";
import { isSlow } from "../support/slow.js";

const welcome = Buffer.concat([
  Buffer.from([0, 0, 0, 15]),
  Buffer.from("thsm-p11"),
  Buffer.from([0, 2, 0, 0, 0, 0, 0]),
]);

function reply(id: Buffer, body: Buffer): Buffer {
  const length = Buffer.alloc(4);
  length.writeUInt32BE(9 + body.length);
  return Buffer.concat([length, id, Buffer.from([0, 0, 0, 0, 0]), body]);
}

describe("the PKCS#11 module", function () {
  this.timeout(isSlow ? 600_000 : 180_000);
  let bench: Bench;

  before(buildModule);
  beforeEach(() => {
    bench = new Bench();
  });
  afterEach(() => bench.close());

  async function expectScenario(kind: "plain" | "asan", ...parameters: string[]): Promise<string> {
    const { code, stdout, stderr } = await bench.scenario(kind, ...parameters);
    expect(code, stderr).to.equal(0);
    return stdout;
  }

  for (const kind of ["plain", "asan"] as const) {
    describe(`built ${kind}`, () => {
      it("accepts every form of C_Initialize", async () => {
        await expectScenario(kind, "initialize");
      });

      it("shows slots and sessions without a daemon, and does not crash on NULL arguments", async () => {
        await expectScenario(kind, "local");
      });

      it("behaves as PKCS#11 specifies from a key's generation to its destruction", async () => {
        await bench.startDaemon();
        await expectScenario(kind, "walk");
      });

      it("lets the holder of the recovery passphrase set the PIN, and do nothing else", async () => {
        await bench.startDaemon();
        await expectScenario(kind, "officer");
      });

      it("reinitialises in a forked child, and does not affect the parent", async () => {
        await bench.startDaemon();
        await expectScenario(kind, "fork");
      });

      it("signs from 16 threads at once", async () => {
        await bench.startDaemon();
        await expectScenario(kind, "threads", isSlow ? "1000" : "20");
      });
    });
  }

  it("keeps working if the application closes the module's file descriptors, and logs an error if no descriptor is available", async () => {
    bench.environment["THSM_PKCS11_TIMEOUT"] = "3";
    await bench.startDaemon();
    const { code, stderr } = await bench.scenario("asan", "closed-descriptors");
    expect(code, stderr).to.equal(0);
    expect(stderr).to.contain("Too many open files");
  });

  for (const [hash, mechanism] of [
    ["sha1", 0x220],
    ["sha224", 0x255],
    ["sha256", 0x250],
    ["sha384", 0x260],
    ["sha512", 0x270],
  ] as const) {
    it(`computes standard ${hash} digests`, async () => {
      // Around every place where the padding takes another block, and something long.
      for (const length of [0, 55, 56, 63, 64, 65, 111, 112, 127, 128, 129, 100_000]) {
        const data = randomBytes(length);
        const child = bench.spawnScenario("digest", String(mechanism));
        child.stdin?.end(data);
        const { stdout, stderr } = await finished(child);
        expect(stdout, stderr).to.equal(createHash(hash).update(data).digest("hex"));
      }
    });
  }

  it("writes errors to standard error only if that is a terminal", async () => {
    delete bench.environment["THSM_PKCS11_DEBUG"];
    rmSync(bench.path("pkcs11.conf"));
    bench.environment["MODULE"] = modulePath;
    const command = 'pkcs11-tool --module "$MODULE" --list-slots';
    const { stdout } = await bench.run("script", ["-qec", command, "/dev/null"]);
    expect(stdout).to.match(/thsm-pkcs11: no slots: cannot open .*\r\n/);
    expect((await bench.run("sh", ["-c", command])).stderr).not.to.contain("thsm-pkcs11");
    const behind = `set -m; ${command} & wait`;
    const inBackground = await bench.run("script", ["-qec", `sh -c '${behind}'`, "/dev/null"]);
    expect(inBackground.stdout).to.contain("No slots.").and.not.to.contain("thsm-pkcs11");
  });

  it("sends the daemon one PIN check for concurrent logins with the correct PIN, but one for each login with a wrong PIN", async () => {
    const daemon = await ScriptedDaemon.listen(bench.socket);
    try {
      // A thread that arrives after the check gets CKR_USER_ALREADY_LOGGED_IN. So does one with another PIN.
      daemon.script = { login: answerAfter(500) };
      const [logins] = (await expectScenario("plain", "logins-at-once", "12345678")).split(" ");
      expect(Number(logins)).to.be.within(2, 12);
      expect(daemon.count("login")).to.equal(1);
      daemon.script = { login: () => ckr.PIN_INCORRECT };
      expect(await expectScenario("plain", "logins-at-once", "4321")).to.equal("0 24");
      expect(daemon.count("login")).to.equal(1 + 24);
    } finally {
      daemon.close();
    }
  });

  it("copies a session key to a token key, which outlives the session key", async () => {
    await bench.startDaemon();
    await expectScenario("asan", "session-key-to-token");
  });

  it("wakes waiting calls when the application calls C_Finalize", async () => {
    bench.environment["THSM_PKCS11_TIMEOUT"] = "3600";
    await bench.startDaemon({ signDelayMs: 3_600_000, traceFile: bench.traceFile });
    const child = bench.spawnScenario("finalize-during-calls");
    const outcome = finished(child);
    await bench.begun("sign", 4);
    child.stdin?.write("\n");
    const { code, stderr } = await outcome;
    expect(code, stderr).to.equal(0);
  });

  it("logs the application out if another program has changed the PIN", async () => {
    await bench.startDaemon();
    const child = bench.spawnScenario("stale-ticket");
    const outcome = finished(child);
    await once(child.stdout ?? child, "data");
    await bench.stopDaemon();
    await bench.startDaemon({ pin: "5678" });
    child.stdin?.write("\n");
    const { code, stderr } = await outcome;
    expect(code, stderr).to.equal(0);
  });

  it("lists no slots if pkcs11.conf is invalid, world-writable or missing, and prints the reason", async () => {
    const conf = bench.path("pkcs11.conf");
    const wrong: readonly (readonly [text: string, cause: string])[] = [
      ["", "has no line socket = PATH"],
      [
        "socket = relative\ntoken = a\n",
        'line 1: socket must be an absolute path of at most 107 bytes, not "relative"',
      ],
      ["socket = /a\n", "has no line token = NAME"],
      ["socket = /a\n\ntoken = \n", "line 3: a token name must be 1 to 32 letters"],
      ["socket = /a\r\ntoken = a\r\ntoken = 'a'\r\n", "line 3: the token a is listed twice"],
      [
        "socket = /a\ntoken = a\ntimeout = 0\n",
        "line 3: timeout must be a number of seconds from 1 to 3600",
      ],
      ["socket = /a\ntoken = a\ntimeout = 30s\n", 'not "30s"'],
      ["socket = /a\ntoken = a\nsokket = /b\n", 'line 3: unknown setting "sokket"'],
      ["socket: /a\ntoken: a\n", 'line 1: "socket: /a" is not a setting'],
      ['socket = "/a\ntoken = a\n', "line 1: the quotes around the value of socket do not match"],
      ["s\0o\0c\0k\0e\0t\0", "is UTF-16 or binary: save it as UTF-8"],
      ["socket = /a\ntoken = a\nan extra line\n", 'line 3: "an extra line" is not a setting'],
      ["#".repeat(100_000), "is it the right file?"],
    ];
    for (const [text, cause] of wrong) {
      writeFileSync(conf, text);
      const { stdout, stderr } = await bench.pkcs11Tool("--list-slots");
      expect(stdout).not.to.contain("Slot 0");
      expect(stderr).to.contain(`thsm-pkcs11: no slots: ${conf}`).and.contain("No slots.");
      expect(stderr).to.contain(cause);
    }
    chmodSync(conf, 0o666);
    expect((await bench.pkcs11Tool("--list-slots")).stderr).to.contain(`run: chmod go-w ${conf}`);
    rmSync(conf);
    expect((await bench.pkcs11Tool("--list-slots")).stderr).to.contain("cannot open");
  });

  it("reads its configuration file in the text formats that different editors save", async () => {
    const { socket } = bench;
    for (const text of [
      `\ufeffsocket = ${socket}\r\ntoken = dns\r\n`,
      `Socket="${socket}"   # where the daemon listens\nTOKEN = 'dns'\t# the zones'\n`,
      `  socket\u00a0= \u00a0${socket}  \t\n\n#token = a\n\ttoken\t=\tdns\u00a0`,
      `socket = ${socket}\rtoken = dns\rKeygen-Timeout = "60"`,
      `${"# A comment of the usual length.\n".repeat(500)}socket = ${socket}\ntoken = dns\n\n\n`,
    ]) {
      writeFileSync(bench.path("pkcs11.conf"), text);
      // Without a login: there is no daemon.
      const tool = ["--module", modulePath, "--list-slots"];
      const { stdout, stderr } = await bench.run("pkcs11-tool", tool);
      expect(stdout, stderr).to.match(/token label +: dns\n/);
    }
  });

  it("finds its slots when the configuration is corrected while the application runs", async () => {
    const conf = bench.path("pkcs11.conf");
    const good = readFileSync(conf, "utf8");
    rmSync(conf);
    const child = bench.spawnScenario("configuration");
    const outcome = finished(child);
    await once(child.stdout ?? child, "data");
    writeFileSync(conf, good);
    child.stdin?.write("\n");
    const { code, stderr } = await outcome;
    expect(code, stderr).to.equal(0);
  });

  it("keeps the newer key list if the daemon's reply with an older list arrives after it", async () => {
    const revision = (number: number): Buffer => Buffer.alloc(16, number);
    const noObjects = (number: number): Buffer =>
      Buffer.concat([revision(number), Buffer.from([1, 0, 0, 0, 0, 0, 0])]);
    const known: Buffer[] = [];
    let answerFirst = (): void => {};
    const server = createServer((socket) => {
      socket.once("data", () => {
        socket.write(welcome);
        socket.on("data", (chunk: Buffer) => {
          const id = Buffer.from(chunk.subarray(4, 8));
          // The last field but one: what the module has.
          known.push(Buffer.from(chunk.subarray(-20, -4)));
          if (known.length === 1) {
            answerFirst = () => void socket.write(reply(id, noObjects(1)));
            child.stdin?.write("\n");
          } else if (known.length === 2) {
            socket.write(reply(id, noObjects(2)));
            setTimeout(answerFirst, 300);
          } else {
            socket.write(reply(id, Buffer.concat([known.at(-1) ?? id, Buffer.of(0)])));
          }
        });
      });
      socket.on("error", () => {});
    }).listen(bench.socket);
    const child = bench.spawnScenario("two-lists");
    try {
      const { code, stderr } = await finished(child);
      expect(code, stderr).to.equal(0);
      expect(known).to.deep.equal([revision(0), revision(0), revision(2)]);
    } finally {
      server.close();
    }
  });

  describe("against a daemon that sends garbage", () => {
    // The answers to the hello and to every request after it.
    const answers: Record<string, (id: Buffer) => Buffer[]> = {
      "noise instead of a welcome": () => [randomBytes(19)],
      "a welcome of another version": () =>
        [welcome.map((byte, i) => (i === 13 ? 3 : byte))].map((b) => Buffer.from(b)),
      "an endless frame": () => [welcome, Buffer.from([0xff, 0xff, 0xff, 0xff])],
      "an empty frame": () => [welcome, Buffer.alloc(4)],
      "a frame that never ends": () => [welcome, Buffer.from([0, 0, 1, 0, 1, 2, 3])],
      "the answer to another request": () => [
        welcome,
        reply(Buffer.from([9, 9, 9, 9]), Buffer.alloc(0)),
      ],
      "a reply without a body": (id) => [welcome, reply(id, Buffer.alloc(0))],
      "a reply of noise": (id) => [welcome, reply(id, randomBytes(200))],
      "a list without objects": (id) => [
        welcome,
        reply(id, Buffer.concat([randomBytes(16), Buffer.from([1, 0, 0, 0, 9, 0, 0])])),
      ],
      "an object with too many attributes": (id) => [
        welcome,
        reply(
          id,
          Buffer.concat([
            randomBytes(16),
            Buffer.from([1, 0, 0, 0, 1, 0, 1, 0, 1, 1, 1, 1, 1, 1, 1, 255, 255]),
          ]),
        ),
      ],
    };

    for (const [name, answer] of Object.entries(answers)) {
      it(`does not crash on ${name}`, async () => {
        await bench.close();
        bench = new Bench(1);
        const sockets = new Set<Socket>();
        const server = createServer((socket) => {
          sockets.add(socket);
          let isGreeted = false;
          socket.on("error", () => {});
          socket.on("data", (chunk: Buffer) => {
            const [first, second] = answer(chunk.subarray(4, 8));
            socket.write((isGreeted ? second : first) ?? Buffer.alloc(0));
            isGreeted = true;
          });
        }).listen(bench.socket);
        const { code, stderr } = await bench.scenario("asan", "hostile");
        for (const socket of sockets) socket.destroy();
        server.close();
        expect(code, stderr).to.equal(0);
      });
    }
  });
});
