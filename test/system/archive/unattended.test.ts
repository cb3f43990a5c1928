/** @module A cluster signs ten times its streams' capacity while a node is down. `SLOW=1`: three servers, at full speed, and one agent dies. */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import { openHistory, witnessedCheckpoint, type AuditReport } from "../../../src/audit/index.js";
import { rotatedStreams } from "../../../src/streams/layout/eviction.js";
import { infoOf } from "../../../src/streams/layout/shrink.js";
import { thsmProgram } from "../../support/dev-cluster.js";
import { eventually } from "../../support/eventually.js";
import { isSlow } from "../../support/slow.js";
import { procedure } from "../../support/steps.js";
import { startRig, type Rig } from "./rig.js";
import { runThsm } from "../../support/commands.js";

const capacity = isSlow ? 4000 : 200;

describe("a cluster that archives and trims its audit log automatically", function () {
  // The long run makes about 40,000 signatures, which take about an hour of processor time.
  this.timeout(isSlow ? 3 * 3_600_000 : 300_000);
  let rig: Rig;
  let archiver: ChildProcess;
  let signed = 0;
  let peak = 0;

  before(async () => {
    rig = await startRig(capacity, isSlow ? 3 : 1);
    const command = ["--quiet", "audit", "archive", "--as", rig.auditorFile, "--every", "1"];
    archiver = spawn(process.execPath, [thsmProgram, ...command], { stdio: "inherit" });
  });
  after(async () => {
    archiver.kill("SIGKILL");
    await rig.stop();
  });

  async function thsm(...command: string[]): Promise<string> {
    const { code, text, stdout } = await runThsm([
      "--json",
      "audit",
      ...command,
      "--as",
      rig.auditorFile,
    ]);
    expect(code, text).to.equal(0);
    return stdout.toString();
  }

  async function dailyAudit(): Promise<AuditReport> {
    return JSON.parse(await thsm("verify", "--bookmark", join(rig.dir, "bookmark"))) as AuditReport;
  }

  /** The fullest stream's usage, and how many times its capacity each stream has taken at least. */
  async function usage(): Promise<{ used: number; turns: number }> {
    const all = await Promise.all(
      rotatedStreams.map(async (stream) => {
        const { first, last, usage: size } = (await rig.reader.state(stream))!;
        const used = size!.bytes / size!.maxBytes;
        return { used, turns: (used * last) / (last - first + 1) };
      }),
    );
    const used = Math.max(...all.map((one) => one.used));
    peak = Math.max(peak, used);
    return { used, turns: Math.min(...all.map((one) => one.turns)) };
  }

  const step = procedure();

  step(
    "keeps signing, with a node down, until ten times each stream's capacity has been written",
    async () => {
      await rig.sign(10);
      await dailyAudit();
      await rig.nodes.get("n3")!.stop();
      while ((await usage()).turns < 10) {
        // Such small streams fill within one period of the timers, so the client waits for them.
        if (!isSlow && (await usage()).used > 0.8) {
          // The client holds its results back for up to 0.1 s, and the usage must include them.
          await sleep(150);
          await eventually("a trim", async () => (await usage()).used < 0.91);
        }
        await rig.sign(4);
        signed += 4;
        if (isSlow && signed === 5 * capacity) {
          const { cluster } = await infoOf(rig.admin, "THSM_SHARE");
          await rig.hosts.stop(`agent-${cluster?.leader}`);
        }
      }
      expect(peak).to.be.below(0.99);
      if (isSlow)
        process.stdout.write(
          `${signed} signatures, peak usage ${peak}, ${(await readdir(rig.archive)).length} files in the archive\n`,
        );
    },
  );

  step(
    "lets a node that was down during the trimming return, sign and resume checkpoints",
    async () => {
      const node = await rig.startNode("n3");
      await eventually(
        "a checkpoint of all three nodes",
        async () => {
          if ((await usage()).used < 0.92) await rig.sign(1);
          const history = await openHistory({ configFile: rig.auditorFile, archive: false });
          const note = await witnessedCheckpoint(history.source, rig.cluster, 3).catch(
            () => undefined,
          );
          await history.close();
          return note;
        },
        120_000,
      );
      expect(node.output()).to.contain("checkpoints-resumed");
      expect(node.output()).not.to.match(/had-lost-messages|history-(looks-)?broken/);
      await node.stop();
      await rig.startNode("n3");
      await rig.nodes.get("n1")!.stop();
      await rig.sign(3);
    },
  );

  step("passes an audit of both the archive and the streams, without extra flags", async () => {
    archiver.kill("SIGTERM");
    expect(await once(archiver, "exit")).to.deep.equal([0, null]);
    const { summary } = await dailyAudit();
    expect(summary.signaturesValid).to.be.above(signed);
    expect(summary).to.include({ findings: 0, notJudged: 0, repeats: 0, verifiedBefore: 10 });
    for (const { messages, last } of Object.values(summary.streams))
      expect(messages).to.equal(last);
  });

  step("shows the auditor's receipts in the audit report", async () => {
    const file = join(rig.dir, "report.html");
    await thsm("report", "--no-recombine", "--html", file);
    expect(await readFile(file, "utf8")).to.match(/auditor aud archived segment \d+/);
  });
});
