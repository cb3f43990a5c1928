/** @module The audit log records what a killed client has given out, and `thsm audit tail` shows each entry as it arrives. */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { createHash } from "node:crypto";
import { expect } from "chai";
import type { KeyInfo } from "../../../src/client/index.js";
import type { TailLine } from "../../../src/audit.js";
import { HsmError } from "../../../src/base/errors.js";
import { silentLogger } from "../../../src/base/log.js";
import { connectNats } from "../../../src/streams/connection/connection.js";
import { until } from "../../support/until.js";
import { TestCluster, thsmProgram } from "../../support/dev-cluster.js";
import { auditOf, bodyOf, readHistory, withoutReceipts } from "../../support/history.js";
import { isSlow } from "../../support/slow.js";
import { testProgram } from "../../support/test-programs.js";
import { rejection } from "../../support/errors.js";
import { procedure } from "../../support/steps.js";

const rounds = isSlow ? 60 : 4;
const program = testProgram("signing-process");

/** Another one each time, and the same in each run. */
function instant(round: number, belowMs: number): number {
  return (round * 7919 + 31) % belowMs;
}

/** A `thsm audit tail` that runs. */
class Tail {
  readonly child: ChildProcess;
  stdout = "";
  stderr = "";

  constructor(cluster: TestCluster, ...flags: string[]) {
    const all = [thsmProgram, ...flags];
    this.child = cluster.adopt(spawn(process.execPath, all, { env: cluster.env, stdio: "pipe" }));
    this.child.stdout?.on("data", (chunk: Buffer) => (this.stdout += chunk.toString("utf8")));
    this.child.stderr?.on("data", (chunk: Buffer) => (this.stderr += chunk.toString("utf8")));
  }

  /** With --json. */
  get lines(): TailLine[] {
    const whole = this.stdout.slice(0, this.stdout.lastIndexOf("\n") + 1);
    const texts = whole.split("\n").filter((line) => line !== "");
    return texts.map((line) => JSON.parse(line) as TailLine);
  }

  async shows(what: RegExp | ((line: TailLine) => boolean)): Promise<void> {
    const isThere = (): boolean =>
      what instanceof RegExp ? what.test(this.stdout) : this.lines.some(what);
    await until(`${String(what)} in\n${this.stdout}${this.stderr}`, isThere);
  }

  /** Ctrl-C; returns the exit code. */
  async interrupt(): Promise<number | null> {
    this.child.kill("SIGINT");
    const [code] = (await once(this.child, "close")) as [number | null];
    return code;
  }
}

describe("the audit log of a running cluster", function () {
  this.timeout(240_000 + rounds * 30_000);
  const step = procedure();
  let cluster: TestCluster;
  let key: KeyInfo;
  let given = "";

  before(async () => {
    cluster = await TestCluster.start({ parties: 3, threshold: 2, daemon: false });
    key = await cluster.makeKey("before", 1024);
  });
  after(() => cluster.close());

  /** A program that has signed something. */
  async function signing(name: string): Promise<ChildProcess> {
    const before = given.length;
    const parameters = [program, name, key.keyId, cluster.pin];
    const child = cluster.adopt(spawn(process.execPath, parameters, { env: cluster.env }));
    child.stdout?.setEncoding("utf8").on("data", (text: string) => {
      given += text;
    });
    await until("a signature", () => given.length > before);
    return child;
  }

  async function end(child: ChildProcess, signal: "SIGKILL" | "SIGTERM"): Promise<void> {
    const closed = once(child, "close");
    child.kill(signal);
    await closed;
  }

  async function outboxes(): Promise<string[]> {
    const files = await readdir(join(cluster.dir, "client"));
    return files.filter((file) => file.startsWith("outbox"));
  }

  /** The next process says what the dead ones could not. */
  async function expectAllOnRecord(): Promise<void> {
    const dead = await outboxes();
    const last = await signing("last");
    // A client that closes gives this work only two more seconds.
    await until("the outboxes of the dead are taken over", async () =>
      (await outboxes()).every((file) => !dead.includes(file)),
    );
    await end(last, "SIGTERM");
    const results = (await readHistory(cluster))
      .map(bodyOf)
      .filter(({ type }) => type === "result");
    const recorded = new Set(results.flatMap(({ signatures }) => signatures as string[]));
    const lines = given.split("\n").slice(0, -1);
    expect(lines).to.have.lengthOf.above(rounds);
    expect(lines.filter((line) => !recorded.has(line))).to.deep.equal([]);
    const { findings, summary } = await auditOf(cluster);
    // What was asked for at that instant has no answer; what was tried again may stand behind newer words.
    const expected = ["AUDIT_REQUEST_WITHOUT_RESULT", "AUDIT_CHAIN_ORDER"];
    const others = withoutReceipts(findings).filter(({ code }) => !expected.includes(code));
    expect(others.map(({ text }) => text)).to.deep.equal([]);
    expect(summary.inFlight).to.equal(0);
    expect(await outboxes()).to.deep.equal([]);
    given = "";
  }

  step(`gets the events and session ends of a client that is killed, ${rounds} times`, async () => {
    for (let round = 0; round < rounds; round++) {
      const child = await signing(`round ${round}`);
      await sleep(instant(round, 300));
      await end(child, "SIGKILL");
    }
    await expectAllOnRecord();
  });

  step(
    "gets the events of a killed client if NATS was killed or frozen at the same time",
    async () => {
      for (let round = 0; round < rounds; round++) {
        const child = await signing(`outage ${round}`);
        await sleep(instant(round, 100));
        const isFrozen = round % 2 === 0;
        const nats = await cluster.pidOf("nats");
        if (isFrozen) process.kill(nats, "SIGSTOP");
        else await cluster.kill("nats");
        await sleep(instant(round, 50));
        await end(child, "SIGKILL");
        if (isFrozen) process.kill(nats, "SIGCONT");
        else await cluster.up();
      }
      await expectAllOnRecord();
    },
  );

  const data = createHash("sha256").update("tail").digest();

  /** Signs until the key's rate is used up, if it has one. */
  async function sign(keyId: string, times: number): Promise<void> {
    const client = await cluster.client();
    try {
      const session = await client.openSession("dns", "tailed\nprogram");
      const question = { keyId, encoding: "pkcs1v15", hash: "sha256", data } as const;
      for (let i = 0; i < times; i++) await session.sign(question);
    } finally {
      await client.close();
    }
  }

  step(
    "is followed by thsm audit tail, which starts with the newest entries, and then shows a key, a signature, a refusal and junk, as text and JSON",
    async () => {
      await sign(key.keyId, 1);
      const text = new Tail(cluster, "audit", "tail", "--last", "3");
      const json = new Tail(cluster, "--json", "audit", "tail", "--last", "0");
      const failures = new Tail(cluster, "--json", "audit", "tail", "--last", "0", "--failures");
      const ofOne = new Tail(
        cluster,
        "--json",
        "audit",
        "tail",
        "--last",
        "1000",
        "--key",
        key.keyId,
      );
      await text.shows(/(.*\n){3}/);
      expect(text.stdout).to.not.contain("key proposed");
      await ofOne.shows(({ type }) => type === "result");
      // Whoever is told of the new opening is there for all that follows.
      await until("all of them listen", async () => {
        await sign(key.keyId, 1);
        return json.lines.some(({ type }) => type === "result");
      });
      const c1 = await connectNats({
        servers: [cluster.env["NATS_URL"] ?? ""],
        name: "c1",
        loginFile: join(cluster.dir, "client", "login.nk"),
        log: silentLogger,
        timeoutMs: 10_000,
      });
      // One that shows failures only is there when it shows one.
      await until("it listens too", async () => {
        c1.publish(`thsm.v1.audit.client.c1.${"0".repeat(32)}`, "{}");
        await c1.flush();
        return failures.lines.length > 0;
      });
      await c1.close();

      const client = await cluster.client();
      let rare: KeyInfo;
      try {
        const policy = { rate: { signatures: 1, perSeconds: 86_400 } };
        rare = await client.generateKey({ token: "dns", label: "rare", modulusBits: 1024, policy });
      } finally {
        await client.close();
      }
      await rejection(sign(rare.keyId, 3), HsmError);

      const ofRare = (line: TailLine): boolean => line.key === rare.keyId && line.label === "rare";
      for (const type of ["proposed", "accepted", "activated", "request", "shares", "refusal"]) {
        await json.shows((line) => ofRare(line) && line.type === type);
      }
      await json.shows((line) => ofRare(line) && line.type === "failure" && line.isFailure);
      await failures.shows(({ type, text: why }) => type === "junk" && why.includes("Thsm-Sig"));
      await failures.shows(
        ({ type, node }) => type === "refusal" && node?.startsWith("n") === true,
      );
      expect(failures.lines.filter(({ isFailure }) => !isFailure)).to.deep.equal([]);
      await text.shows(/JUNK \(AUDIT_BAD_SIGNATURE\) .*Thsm-Sig/);
      await text.shows(/^\S+Z c1 .*"rare" [0-9a-f]{8} key activated/m);
      await text.shows(/^\S+Z c1 .*"rare" [0-9a-f]{8} n\d: REFUSES, ERR_RATE_LIMITED: /m);
      // What an application calls itself makes no lines of its own.
      await text.shows(
        /^\S+Z c1 \(tailed\\u\{a\}program[^\n]*\) "before" .* signed by n\d,n\d in \d+ ms/m,
      );
      for (const { key: of, type } of ofOne.lines) {
        if (type !== "junk") expect(of).to.equal(key.keyId);
      }
      for (const tail of [text, json, failures, ofOne]) {
        expect(await tail.interrupt(), tail.stderr).to.equal(0);
      }
    },
  );

  step(
    "is followed by thsm audit tail, which resumes after a NATS outage without gaps or duplicates, and exits with 2 if NATS is down at the start",
    async () => {
      const tail = new Tail(cluster, "--json", "audit", "tail", "--last", "5");
      const other = new Tail(cluster, "--json", "audit", "tail", "--last", "5");
      await until("five", () => tail.lines.length >= 5 && other.lines.length >= 5);
      await cluster.kill("nats");
      const [late] = await Promise.all([
        cluster.thsm("audit", "tail"),
        until("it says so", () => other.stderr.includes("; waiting for NATS")),
      ]);
      expect(await other.interrupt(), other.stderr).to.equal(0);
      expect(late.code, late.text).to.equal(2);
      expect(late.text).to.contain("is nats-server running?");
      await cluster.up();
      await sign(key.keyId, 2);
      // More than two when a slow machine had to ask again.
      await tail.shows(
        ({ type, text }) => type === "session-closed" && /\b[2-9] requests/.test(text),
      );
      const requests = tail.lines.filter(({ stream }) => stream === "THSM_AUDIT");
      const numbers = requests.map(({ seq }) => seq);
      const first = numbers[0] ?? 0;
      expect(numbers).to.deep.equal(numbers.map((_, i) => first + i));
      expect(await tail.interrupt(), tail.stderr).to.equal(0);
    },
  );
});
