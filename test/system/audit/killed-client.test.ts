/** @module A client dies at any instant, NATS too: what was given out is on record, and no history is left that looks changed. */
import { expect } from "chai";
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { KeyInfo } from "../../../src/client/index.js";
import { until } from "../../support/until.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { auditOf, bodyOf, readHistory, withoutReceipts } from "../../support/history.js";
import { isSlow } from "../../support/slow.js";
import { testProgram } from "../../support/test-programs.js";

const rounds = isSlow ? 60 : 4;
const program = testProgram("signing-process");

/** Another one each time, and the same in each run. */
function instant(round: number, belowMs: number): number {
  return (round * 7919 + 31) % belowMs;
}

describe("a client that is killed", function () {
  this.timeout(rounds * 30_000);
  let cluster: TestCluster;
  let key: KeyInfo;
  let given: string;

  before(async () => {
    cluster = await TestCluster.start({ parties: 3, threshold: 2, daemon: false });
    key = await cluster.makeKey("k", 1024);
  });
  after(() => cluster.close());
  beforeEach(() => {
    given = "";
  });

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
  }

  it(`still gets its events and session ends into the audit log, ${rounds} times`, async () => {
    for (let round = 0; round < rounds; round++) {
      const child = await signing(`round ${round}`);
      await sleep(instant(round, 300));
      await end(child, "SIGKILL");
    }
    await expectAllOnRecord();
  });

  it("still gets its events into the audit log if NATS was killed or frozen at the same time", async () => {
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
  });
});
