/** @module Archiving and trimming with killed runs, damaged files, invalid receipts and a rolled-back store. */
import { cp, readdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Msg } from "nats";
import { expect } from "chai";
import { admitReceipt } from "../../../src/agent/trim-receipts.js";
import type { ArchiveRunOptions } from "../../../src/audit/archive/run.js";
import { segmentNumber } from "../../../src/audit/archive/segment.js";
import { exportedHistory } from "../../../src/audit/history/ndjson.js";
import type { Mark } from "../../../src/audit/history/positions.js";
import {
  openHistory,
  runArchive,
  tailHistory,
  writeHistory,
  type ArchiveRun,
  type AuditReport,
} from "../../../src/audit/index.js";
import { lockDirectory } from "../../../src/identity/process-lock.js";
import { signClusterEvent } from "../../../src/streams/wire/cluster-events.js";
import type { SignedMessage } from "../../../src/streams/wire/envelope.js";
import type { Archived } from "../../../src/streams/wire/receipt-event.js";
import { Receipts } from "../../../src/streams/topics/receipts.js";
import { rotatedStreams } from "../../../src/streams/layout/eviction.js";
import { infoOf, isShrunk, shrink } from "../../../src/streams/layout/shrink.js";
import { dayMs } from "../../../src/base/util/durations.js";
import { failure } from "../../support/errors.js";
import { eventually } from "../../support/eventually.js";
import { interrupt } from "../../support/interrupt.js";
import { isSlow } from "../../support/slow.js";
import { procedure } from "../../support/steps.js";
import { messageHeaders } from "../../../src/streams/connection/headers.js";
import { startRig, type Rig } from "./rig.js";
import { waitForSlowNodes } from "../../support/patient-clients.js";
import { replacements } from "../../support/replace.js";
import { readArchives } from "../../../src/health/cluster/observe.js";
import { archiveRules } from "../../../src/health/cluster/rules/archives.js";
import { findInKeys } from "../../health/view-fixture.js";

const textOf = (report: AuditReport | undefined): string =>
  (report?.findings ?? []).map(({ code, text }) => `${code} ${text}`).join("\n");

describe("thsm audit archive", function () {
  this.timeout(300_000);
  let rig: Rig;
  before(async () => (rig = await startRig(200)));
  after(() => rig.stop());

  const archive = (options: Partial<ArchiveRunOptions> = {}): Promise<ArchiveRun> =>
    runArchive({ configFile: rig.auditorFile, ...options });
  const now = (): Promise<ArchiveRun> => archive({ isForced: true });
  const receipts = (): Promise<Receipts> => new Receipts(rig.cluster, rig.reader).update();
  async function warnings(days: number): Promise<string> {
    const archives = await readArchives({ cluster: rig.cluster, name: "aud" }, rig.reader, rig.dir);
    const { findings } = findInKeys(archiveRules, rig.cluster, [], {
      archives,
      nowMs: Date.now() + days * dayMs,
    });
    return findings.map(({ text }) => text).join();
  }

  async function admit(message: SignedMessage): Promise<SignedMessage | undefined> {
    const handed = { data: message.payload, headers: messageHeaders(message) } as Msg;
    return await admitReceipt(handed, rig.cluster, rig.reader, await receipts());
  }

  async function nextReceipt(
    change: Partial<Archived> = {},
    signer = "aud",
  ): Promise<SignedMessage> {
    const { event } = (await receipts()).of("aud")!;
    return signClusterEvent(
      rig.key(signer),
      Object.assign({}, event, { segment: event.segment + 1 }, change),
    );
  }

  async function checkpointed(): Promise<void> {
    const { last } = (await rig.reader.state("THSM_REQ"))!;
    for (const node of rig.nodes.keys()) {
      await eventually("a checkpoint", async () => {
        const message = await rig.reader.last(
          "THSM_AUDIT",
          `thsm.v1.audit.node.${node}.checkpoint`,
        );
        return Buffer.from(message?.payload ?? []).includes(`"size":${last},`);
      });
    }
  }

  const replace = replacements();
  const step = procedure();

  step("archives once a day, and warns when that stops", async () => {
    waitForSlowNodes(replace);
    await rig.sign(10);
    await checkpointed();
    expect(await warnings(0)).to.equal("");
    expect(await warnings(1)).to.contain("aud has not archived anything");
    expect(await archive()).to.include({ outcome: "archived", receipt: "stored", findings: 0 });
    expect(await archive())
      .to.include({ outcome: "not-due" })
      .and.not.have.property("audit");
    expect(await warnings(1)).to.equal("");
    expect(await warnings(3.5)).to.contain("aud last archived 3 days ago");
    await writeFile(
      join(rig.archive, "last-audit.json"),
      JSON.stringify({ time: new Date(Date.now() - dayMs), findings: 0 }),
    );
    expect((await archive()).audit?.summary.verifiedBefore).to.equal(10);
  });

  step("shows its receipts in thsm audit tail", async () => {
    const signal = AbortSignal.timeout(30_000);
    for await (const { text } of tailHistory(await rig.hosts.connect("aud"), rig.cluster, {
      last: 10,
      signal,
    })) {
      if (text.startsWith("auditor aud has archived segment 2")) return;
    }
    expect.fail("no receipt");
  });

  step("refuses to run twice at once", async () => {
    const release = await lockDirectory(rig.archive);
    await failure(archive({ isForced: true, lockMs: 0 }), "ERR_CONFLICT");
    const waiting = archive({ lockMs: 3_600_000 });
    await rig.reader.state("THSM_KEY");
    await release();
    expect(await waiting).to.include({ outcome: "not-due" });
  });

  step(
    "stores receipts that are accepted, whereas forged, stale and replayed receipts are refused",
    async () => {
      const { event, message } = (await receipts()).of("aud")!;
      expect(await admit(await nextReceipt())).not.to.equal(undefined);
      expect(await admit(message)).to.equal(undefined);
      expect(await admit(await nextReceipt({ segment: 1 }))).to.equal(undefined);
      await failure(admit(await nextReceipt({}, "alice")), "ERR_UNKNOWN_SENDER");
      await failure(
        admit({ ...(await nextReceipt()), signature: message.signature }),
        "ERR_INVALID_SIGNATURE",
      );
      const other = "1".repeat(64);
      for (const change of [
        { roster: other },
        { streams: event.streams.map((line) => line.replace(/\w{64}$/, other)) },
        { streams: event.streams.map((line) => line.replace(/ 1 /, " 1 9")) },
        { subtrees: event.subtrees.map(() => other) },
        { checkpoint: `${event.checkpoint.split("\n").slice(0, 5).join("\n")}\n` },
      ]) {
        await failure(admit(await nextReceipt(change)), "ERR_INVALID_MESSAGE");
      }
    },
  );

  step("defers a fifth receipt on the same day, until the streams have grown", async () => {
    for (const receipt of ["stored", "stored", "deferred"])
      expect(await now()).to.include({ receipt });
    await failure(admit(await nextReceipt()), "ERR_INVALID_MESSAGE");
    await rig.sign(40);
    expect(await archive()).to.include({ outcome: "archived", receipt: "stored" });
  });

  step("reports a missing segment, also the newest", async () => {
    for (const number of [1, 3, 6]) {
      const [segment, aside] = [join(rig.archive, `00000${number}`), join(rig.dir, "aside")];
      await rename(segment, aside);
      expect(textOf(await rig.audit())).to.contain(
        `AUDIT_ARCHIVE_DAMAGED segment ${number} is missing`,
      );
      await rename(aside, segment);
    }
  });

  step("reports a damaged file, and archives its entries again", async () => {
    for (const name of ["THSM_SHARE.ndjson.gz", "manifest.json", "bounds.json", "receipt"]) {
      const file = join(rig.archive, "000001", name);
      const bytes = await readFile(file);
      await writeFile(file, Buffer.concat([Buffer.from(" "), bytes]));
      const { audit } = await now();
      expect(textOf(audit), name).to.match(/^AUDIT_ARCHIVE_DAMAGED .*000001 is damaged.*$/);
      expect(await archive()).to.include({ outcome: "not-due", findings: 1 });
      await writeFile(file, bytes);
    }
    expect(await now()).to.include({ findings: 0 });
  });

  step("completes the archive on the next run after being killed at any file write", async () => {
    await rig.sign(5);
    let kills = 0;
    for (let at = 1; ; at += isSlow ? 1 : 4, kills++) {
      const words = ["audit", "archive", "--now", "--jobs", "1", "--as", rig.auditorFile];
      const { code, text } = await interrupt(words, at, { only: /^(rename |rm |sync)/ });
      if (code === 0) break;
      expect(code, text).to.equal(-1);
      expect(textOf((await now()).audit), `kill ${at}`).to.equal("");
    }
    expect(kills).to.be.above(3);
  });

  step(
    "lets an auditor without the archive audit the trimmed streams, with a note about the trimming and a new bookmark",
    async () => {
      waitForSlowNodes(replace);
      const history = await openHistory({ configFile: rig.auditorFile });
      await writeHistory(history.source, join(rig.dir, "export"));
      await history.close();
      const marks: Mark[] = [];
      const onMark = (mark: Mark): void => void marks.push(mark);
      await rig.audit({ archive: false }, { onMark });
      for (const stream of rotatedStreams)
        expect((await rig.reader.state(stream))?.first).to.equal(1);
      for (const requests of [120, 160]) {
        await rig.sign(requests - (await rig.reader.state("THSM_REQ"))!.last);
        await checkpointed();
        await now();
      }
      for (const stream of rotatedStreams) {
        await eventually("a trim", async () => {
          const { state, config } = await infoOf(rig.admin, stream);
          return state.first_seq > 1 && state.bytes < 0.7 * config.max_bytes;
        });
      }
      const report = await rig.audit({ archive: false }, { onMark, bookmark: marks[0]! });
      expect(textOf(report)).to.equal("");
      expect(report.summary.byCode.AUDIT_TRIMMED).to.equal(3);
      expect(marks).to.have.length(2);
      expect((await rig.audit({ exportDir: rig.archive })).summary).to.include({
        findings: 0,
        notJudged: 0,
      });
    },
  );

  step("exports the whole archive without the cluster", async () => {
    const exportDir = join(rig.dir, "whole");
    const { source } = await openHistory({ configFile: rig.auditorFile, exportDir: rig.archive });
    await writeHistory(source, exportDir);
    expect((await rig.audit({ exportDir })).summary).to.include({ findings: 0, requests: 160 });
  });

  step(
    "archives entries from the streams, not from an imported export, if the streams still have them",
    async () => {
      const { segment } = await archive({
        directory: join(rig.dir, "third"),
        imports: [join(rig.dir, "whole")],
      });
      const bounds = await exportedHistory(segment!).bounds();
      expect(bounds.THSM_KEY.first).to.equal(1);
    },
  );

  step(
    "reports the missing segments after the archive is lost, and imports each export only once, even if it is given twice",
    async () => {
      const directory = join(rig.dir, "second");
      const lost = await archive({ directory });
      expect(textOf(lost.audit)).to.match(
        /^AUDIT_ARCHIVE_DAMAGED segments 1 to \d+ are missing.*$/,
      );
      expect(lost.audit?.summary.byCode.AUDIT_TRIMMED).to.equal(3);
      const segments = (await readdir(rig.archive)).filter((name) => segmentNumber(name));
      const exports = [
        join(rig.dir, "export"),
        ...segments.slice(-2).map((name) => join(rig.archive, name)),
      ];
      const { audit } = await archive({ directory, imports: [...exports, ...exports] });
      expect(audit?.summary).to.include({ findings: 1, notJudged: 0 });
      expect(
        (await readdir(directory)).filter((name) => name.startsWith("import-")),
      ).to.have.length(3);
    },
  );

  step(
    "reports a rolled-back NATS store, keeps the entries from before and after the rollback, and continues",
    async () => {
      const [store, copy] = [rig.hosts.path("s1", "store"), join(rig.dir, "store-copy")];
      await rig.hosts.stop("s1", "SIGINT");
      await cp(store, copy, { recursive: true });
      rig.hosts.startServer("s1");
      await rig.sign(12);
      const before = await now();
      expect(before).to.include({ receipt: "stored", findings: 0 });
      for (const node of rig.nodes.values()) await node.kill();
      await rig.hosts.stop("s1", "SIGINT");
      await rm(store, { recursive: true });
      await rename(copy, store);
      rig.hosts.startServer("s1");
      await rig.hosts.until("NATS", () => rig.reader.state("THSM_KEY").catch(() => undefined));
      const after = await archive();
      expect(textOf(after.audit))
        .to.match(/^AUDIT_ARCHIVE_DIVERGED .*$/)
        .and.contain(before.segment);
      const { summary } = await rig.audit({ exportDir: before.segment! });
      expect(summary.findings).to.equal(0);
      expect(summary.requests).to.be.at.least(after.audit!.summary.requests + 12);
      expect(await now()).to.include({ outcome: "archived", findings: 1 });
    },
  );

  step(
    "has a stream's normal size limit restored if an agent was killed while the limit was lowered for trimming",
    async () => {
      await shrink(rig.admin, "THSM_SHARE", 1_000_000);
      await eventually(
        "the normal limit",
        async () => !isShrunk(await infoOf(rig.admin, "THSM_SHARE")),
      );
    },
  );
});
