/**
 * @module Knot signs on three NATS servers, of which one is dead: without an auditor, with one, and with streams that
 * refuse. `EVICTION_KIB` and `EVICTION_TURNS` set the length of the second scenario.
 */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import {
  openHistory,
  readBookmark,
  runArchive,
  writeBookmark,
  type Finding,
  type JournalSummary,
} from "../../../src/audit/index.js";
import { readNodeConfig } from "../../../src/node/config.js";
import { packageFolder } from "../../../src/base/package.js";
import { rotatedStreams, type RotatedStream } from "../../../src/streams/layout/eviction.js";
import type { Archived } from "../../../src/streams/wire/receipt-event.js";
import { fractionOf } from "../../../src/streams/topics/entry-sizes.js";
import { rangeOf, Receipts } from "../../../src/streams/topics/receipts.js";
import { dayMs } from "../../../src/base/util/durations.js";
import { critical } from "../../../src/agent/trim-plan.js";
import { programOf } from "../../support/agents.js";
import { TestCluster, thsmProgram } from "../../support/dev-cluster.js";
import { Knot } from "../../support/knot.js";
import { natsServers } from "../../support/nats-servers.js";
import { needs, slow } from "../../support/needs.js";
import { succeed } from "../../support/run.js";
import { smallZone } from "../../support/small-zone.js";
import { procedure } from "../../support/steps.js";
import { isSlow } from "../../support/slow.js";
import { startRig, type Rig } from "./rig.js";

const pin = "48291673-59302784";
const living = ["s1", "s2"];

interface Sizes {
  /** Of each stream. */
  readonly kibibytes: number;
  /** How often Knot fills the stream that fills first, without the auditor and with it. */
  readonly turns: readonly [absent: number, present: number];
  readonly isMigrated: boolean;
}

describe("small streams that were switched to evicting old entries", function () {
  this.timeout(600_000);
  scenario({ kibibytes: 128, turns: [3, 1.2], isMigrated: true });
});

needs(slow).describe("larger streams that evict old entries", function () {
  this.timeout(3_600_000);
  const kibibytes = Number(process.env["EVICTION_KIB"] ?? (isSlow ? 10_240 : 256));
  const turns = Number(process.env["EVICTION_TURNS"] ?? (isSlow ? 10 : 2));
  scenario({ kibibytes, turns: [turns, Math.min(2, turns)], isMigrated: false });
});

function openIn(findings: readonly Finding[] = []): Finding[] {
  return findings.filter(({ severity }) => severity === "finding");
}

function scenario({ kibibytes, turns: [absent, present], isMigrated }: Sizes): void {
  let rig: Rig;
  let host: TestCluster;
  let knot: Knot;
  let daemon: ChildProcess;
  let gap: Finding;
  let signatures = 0;

  before(async () => {
    const options = { bytes: kibibytes << 10, isTrimmed: !isMigrated, binary: natsServers.at(-1)! };
    rig = await startRig(0, 3, { ...options, whenFull: "evict", pin });
    host = new TestCluster();
    await mkdir(join(host.dir, "client"), { recursive: true });
    await writeFile(join(host.dir, "client", "pin"), pin);
    Object.assign(host.env, {
      THSM_PKCS11_CONF: rig.hosts.path("bob", "pkcs11.conf"),
      THSM_PKCS11_MODULE: join(packageFolder, "dist/module/libthsm-pkcs11.so"),
    });
    const args = [...programOf("thsm-pkcs11d"), "--config", rig.hosts.path("bob", "pkcs11d.toml")];
    daemon = host.adopt(spawn(process.execPath, args, { stdio: ["ignore", "ignore", "pipe"] }));
    let log = "";
    daemon.stderr!.on("data", (data: Buffer) => (log += data.toString()));
    await rig.hosts.until("the daemon", () => log.includes('"connected"'));
    // One signing of the zone takes about half of a stream.
    const zone = smallZone(Math.ceil(kibibytes / 32));
    knot = await Knot.create(host, { ...zone, token: "zones", key: rig.signingKey });
    knot.start();
    await knot.finishSigning().catch((error) => expect.fail(`${error}\n${log}`));
    for (const stream of rotatedStreams)
      await rig.hosts.until("eviction", async () => (await stateOf(stream)).usage?.evicts);
  });
  after(async () => {
    await host?.close();
    await rig?.stop();
  });

  const stateOf = async (stream: RotatedStream) => (await rig.reader.state(stream))!;
  const archive = (isForced = false) => runArchive({ configFile: rig.auditorFile, isForced });
  const receipt = async (): Promise<Archived> =>
    (await new Receipts(rig.cluster, rig.reader).update()).of("aud")!.event;

  const usedOf = async (stream: RotatedStream): Promise<number> =>
    fractionOf(rig.reader, stream, await stateOf(stream), 1);

  async function signZone(): Promise<void> {
    await knot.beginSigning();
    signatures += await knot.finishSigning();
  }

  /** How many times the entries after the receipt would fill each stream. */
  function turnsSince(start: Archived): Promise<number[]> {
    return Promise.all(
      rotatedStreams.map(async (stream) => {
        const state = await stateOf(stream);
        const perEntry = (await usedOf(stream)) / Math.max(1, state.last - state.first + 1);
        return perEntry * (state.last - rangeOf(start, stream).last);
      }),
    );
  }

  async function missingFromArchive(): Promise<object[]> {
    const { source } = await openHistory({ configFile: rig.auditorFile, exportDir: rig.archive });
    const ranges = [];
    for (const stream of rotatedStreams.toSorted()) {
      let next = 1;
      for await (const { seq } of source.entries(stream)) {
        if (seq > next) ranges.push({ stream, first: next, last: seq - 1 });
        next = seq + 1;
      }
    }
    return ranges;
  }

  async function awaitTrims(): Promise<void> {
    for (const stream of rotatedStreams) {
      const hasRoom = async () => (await usedOf(stream)) < critical;
      await rig.hosts.until(`a trim of ${stream}`, hasRoom);
    }
  }

  /**
   * During a trim, a migrated stream drops one more entry for each that arrives. The margin for that is a tenth of the stream,
   * which is less than one signing of the zone here. So the agents trim only while nothing writes.
   * agent/trimmer.test.ts writes during a trim.
   */
  async function betweenTrims<T>(write: () => Promise<T>): Promise<T> {
    await awaitTrims();
    await Promise.all(living.map((name) => rig.hosts.stop(`agent-${name}`, "SIGTERM")));
    const result = await write();
    // They would repeat what the streams have refused.
    daemon.kill("SIGKILL");
    for (const node of rig.nodes.values()) await node.kill();
    for (const name of living) rig.hosts.startAgent(name);
    await awaitTrims();
    return result;
  }

  const step = procedure();

  step(
    "let Knot sign while no auditor archives, and the next audit reports exactly which entries were evicted",
    async () => {
      expect(await archive()).to.include({ receipt: "stored", findings: 0 });
      const start = await receipt();
      for (const name of ["agent-s3", "s3"]) await rig.hosts.stop(name);
      for (let turns = [0]; Math.max(...turns) < absent || Math.min(...turns) < 1.1;) {
        await signZone();
        turns = await turnsSince(start);
      }
      // The streams evict while the auditor reads them.
      await knot.beginSigning();
      const [run] = await Promise.all([archive(true), knot.finishSigning()]);
      expect(run.receipt).to.equal("stored");
      const findings = openIn(run.audit?.findings);
      expect(
        findings.map(({ code }) => code),
        JSON.stringify(findings),
      ).to.deep.equal(["AUDIT_EVICTED"]);
      gap = findings[0]!;
      expect(gap.gap?.ranges).to.deep.equal(await missingFromArchive());
      for (const stream of rotatedStreams) {
        const ranges = gap.gap!.ranges.filter((one) => one.stream === stream);
        expect(ranges[0]?.first).to.equal(rangeOf(start, stream).last + 1);
        expect(ranges.at(-1)?.last).to.be.below(rangeOf(await receipt(), stream).first);
      }
      expect(openIn((await rig.audit()).findings)).to.deep.equal([gap]);
      const idle = [await archive(), await archive()];
      expect(idle.map((one) => one.audit ?? one.findings > 0)).to.deep.equal([true, true]);
    },
  );

  step(
    "still leave a record, in the nodes' journals, of which client requested the evicted signatures",
    async () => {
      const directories = [];
      for (const node of rig.nodes.keys())
        directories.push(
          join((await readNodeConfig(rig.hosts.path(node, "node.toml"))).dataDir, "journal"),
        );
      const [, command = ""] = /run thsm (.*) DIR/.exec(gap.text) ?? [];
      const flags = ["--cluster", rig.hosts.path("aud", "cluster.toml"), ...directories];
      const { stdout } = await succeed(process.execPath, [
        thsmProgram,
        "--json",
        ...command.split(" "),
        ...flags,
      ]);
      const { journals } = JSON.parse(stdout.toString()) as { journals: JournalSummary[] };
      const uses = journals.flatMap((one) => one.uses);
      const named = new Set(uses.map(({ client, key }) => `${client} ${key}`));
      expect([...named]).to.deep.equal([`bob ${rig.signingKey.keyId}`]);
      // Two nodes answer for each signature, and the streams have kept the last ones.
      expect(uses.reduce((sum, { inputs }) => sum + inputs, 0)).to.be.above(signatures);
    },
  );

  // In the gate, keys/production-defaults.test.ts has streams that refuse, and daily.test.ts the audits.
  needs(slow).using(step)(
    "lose no further unarchived entries while the auditor runs, and the audits are clean",
    async () => {
      const history = await openHistory({ configFile: rig.auditorFile });
      await history.acknowledge({ reason: "the auditor was away", findings: [gap] });
      await history.close();
      const start = await receipt();
      const command = ["--quiet", "audit", "archive", "--as", rig.auditorFile, "--every", "1"];
      const timer = host.adopt(spawn(process.execPath, [thsmProgram, ...command]));
      // Small streams fill within one period of the timer, and would then evict what the audit has yet to read.
      const letAuditorCatchUp = async (): Promise<void> => {
        const isClose = async () => Math.max(...(await turnsSince(await receipt()))) < 0.2;
        if (kibibytes < 10_240) await rig.hosts.until("a receipt", isClose);
      };
      while (Math.max(...(await turnsSince(start))) < present) {
        await letAuditorCatchUp();
        await signZone();
      }
      await letAuditorCatchUp();
      await knot.beginSigning();
      const [live] = await Promise.all([rig.audit({ isAtOnce: true }), knot.finishSigning()]);
      expect(openIn(live.findings), JSON.stringify(openIn(live.findings))).to.deep.equal([]);
      timer.kill("SIGTERM");
      await once(timer, "exit");
      expect(openIn((await archive(true)).audit?.findings)).to.deep.equal([]);
      expect(await missingFromArchive()).to.deep.equal(gap.gap?.ranges);
      // Only the receipts tell an auditor without the archive about the gap. Their ranges may equal the acknowledged ones.
      const unarchived = await rig.audit({ archive: false, isUnacknowledged: true });
      expect(openIn(unarchived.findings).map(({ code }) => code)).to.deep.equal(["AUDIT_EVICTED"]);
      if (!isMigrated) expect([...rig.hosts.logs.values()].join()).to.contain("stream-trimmed");
    },
  );

  needs(slow).using(step)("have clean daily and weekly audits", async () => {
    const ago = (days: number): string => new Date(Date.now() - days * dayMs).toISOString();
    const [path, owner] = [join(rig.archive, "bookmark"), { cluster: rig.cluster, auditor: "aud" }];
    for (const days of [1, 7]) {
      const file = join(rig.archive, "last-audit.json");
      const last = JSON.parse(await readFile(file, "utf8")) as { findings: number };
      await writeFile(file, JSON.stringify({ ...last, time: ago(1) }));
      const mark = (await readBookmark(path, owner))!;
      await writeBookmark(path, { ...mark, time: ago(days) }, owner, rig.key("aud"));
      const { audit } = await archive();
      expect(openIn(audit!.findings)).to.deep.equal([]);
      expect(audit!.fromSegment !== undefined).to.equal(days === 1 && last.findings === 0);
    }
  });

  needs(slow).using(step)(
    "stop signing, and lose no unarchived entry, once they are set to refuse new entries when full",
    async () => {
      await Promise.all(
        living.map((name) =>
          rig.hosts.thsmAs(`${name}/agent.toml`, "agent", "set", "--when-full", "refuse"),
        ),
      );
      for (const stream of rotatedStreams)
        await rig.hosts.until("the change", async () => !(await stateOf(stream)).usage?.evicts);
      const start = await receipt();
      const fill = async (): Promise<void> => {
        while (Math.max(...(await turnsSince(start))) < 2) await signZone();
      };
      const refusal = () => fill().catch(String);
      expect(await (isMigrated ? betweenTrims(refusal) : refusal())).to.match(
        /(error|warning): \[/,
      );
      await archive();
      expect(await missingFromArchive()).to.deep.equal(gap.gap?.ranges);
    },
  );
}
