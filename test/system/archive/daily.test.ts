/** @module The daily audit of an archive reads only the newest segments, and loses no finding by that. */
import { open, readdir, readFile, rename, rm, utimes, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { expect } from "chai";
import type { ArchiveAudit } from "../../../src/audit/archive/archive-audit.js";
import { openHistory, readBookmark, runArchive, writeBookmark } from "../../../src/audit/index.js";
import { HsmError } from "../../../src/errors.js";
import { rangeOf, Receipts } from "../../../src/streams/topics/receipts.js";
import { dayMs } from "../../../src/util/durations.js";
import { failure } from "../../support/errors.js";
import { eventually } from "../../support/eventually.js";
import { succeed } from "../../support/run.js";
import { procedure } from "../../support/steps.js";
import { startRig, type Rig } from "./rig.js";
import { waitForSlowNodes } from "../../support/patient-clients.js";
import { replacements } from "../../support/replace.js";

describe("the daily audit of an archive", function () {
  this.timeout(120_000);
  let rig: Rig;
  before(async () => (rig = await startRig(400)));
  after(() => rig.stop());

  const ago = (days: number): string => new Date(Date.now() - days * dayMs).toISOString();
  const codesOf = ({ findings }: ArchiveAudit): string[] => findings.map(({ code }) => code);

  async function nextDay(): Promise<ArchiveAudit> {
    const file = join(rig.archive, "last-audit.json");
    const last = JSON.parse(await readFile(file, "utf8")) as object;
    await writeFile(file, JSON.stringify({ ...last, time: ago(1) }));
    return (await runArchive({ configFile: rig.auditorFile })).audit!;
  }

  async function acknowledge({ findings }: ArchiveAudit): Promise<void> {
    const history = await openHistory({ configFile: rig.auditorFile });
    const real = findings.filter(({ severity }) => severity === "finding");
    await history.acknowledge({ reason: "a test", findings: real });
    await history.close();
  }

  const replace = replacements();
  const step = procedure();

  step("reads only the new segment and the previous segment", async () => {
    waitForSlowNodes(replace);
    await rig.sign(20);
    await runArchive({ configFile: rig.auditorFile });
    for (const fromSegment of [1, 2]) {
      await rig.sign(3);
      const audit = await nextDay();
      expect(audit).to.include({ fromSegment, clean: true });
      if (fromSegment === 2) expect(audit.summary.requests).to.be.within(6, 10);
    }
  });

  step("repeats a finding until it is acknowledged, however old its entry is", async () => {
    const client = await rig.hosts.connect("alice");
    const subject = `thsm.v1.audit.client.alice.${"A".repeat(22)}`;
    await client.request(subject, "junk", { timeout: 60_000 });
    await nextDay();
    await nextDay();
    const audit = await nextDay();
    expect(codesOf(audit)).to.deep.equal(["AUDIT_BAD_SIGNATURE"]);
    await acknowledge(audit);
    expect(codesOf(await nextDay())).to.deep.equal(["AUDIT_ACKNOWLEDGED"]);
    expect(await nextDay()).to.include({ clean: true, fromSegment: 7 });
  });

  step("reads the whole archive once a week", async () => {
    const [path, owner] = [join(rig.archive, "bookmark"), { cluster: rig.cluster, auditor: "aud" }];
    const mark = (await readBookmark(path, owner))!;
    await writeBookmark(path, { ...mark, time: ago(6) }, owner, rig.key("aud"));
    expect(await nextDay()).not.to.have.property("fromSegment");
  });

  step("pauses after two audits that did not finish, and writes no segments for them", async () => {
    const configFile = rig.auditorFile;
    const onProgress = (at: string): void => {
      if (at === "verified") throw new HsmError("ERR_ABORTED", "a test");
    };
    for (const isForced of [true, false])
      await failure(runArchive({ configFile, isForced, onProgress }), "ERR_ABORTED");
    const segments = async () => (await readdir(rig.archive)).filter((name) => /^\d/.test(name));
    const before = await segments();
    await failure(runArchive({ configFile }), "ERR_CONFLICT");
    expect(await segments()).to.deep.equal(before);
    await utimes(join(rig.archive, "audit-attempts"), 0, new Date(ago(0.05)));
    expect((await runArchive({ configFile })).audit).to.include({ clean: true });
  });

  step(
    "does not hold up archiving: requests that arrive during a slow audit still get a receipt",
    async () => {
      // The audit waits for this pipe, which it takes for an acknowledgement.
      const pipe = join(dirname(rig.auditorFile), "acknowledgements", "pipe.ack");
      await succeed("mkfifo", [pipe]);
      const running = runArchive({ configFile: rig.auditorFile, isForced: true, checkMs: 100 });
      const writer = await open(pipe, "w");
      const before = (await rig.reader.state("THSM_REQ"))!.last;
      await rig.sign(70);
      await eventually("a receipt for the new requests", async () => {
        const { event } = (await new Receipts(rig.cluster, rig.reader).update()).of("aud")!;
        return rangeOf(event, "THSM_REQ").last > before;
      }).finally(() => void writer.close());
      await rm(pipe);
      expect((await running).audit).to.include({ clean: true });
    },
  );

  step("finds damage to an old segment", async () => {
    await writeFile(join(rig.archive, "000001", "THSM_SHARE.ndjson.gz"), "damaged");
    expect(codesOf(await nextDay())).to.include("AUDIT_ARCHIVE_DAMAGED");
  });

  step(
    "is not repeated every minute because of archive damage that an operator has acknowledged",
    async () => {
      await rename(join(rig.archive, "000001"), join(rig.dir, "lost"));
      await acknowledge(await nextDay());
      expect(await nextDay()).to.include({ clean: true });
      const idle = await runArchive({ configFile: rig.auditorFile });
      expect(idle).to.include({ outcome: "not-due", findings: 0 });
    },
  );
});
