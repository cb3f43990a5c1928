/** @module The daily audit of an archive saves checkpoints, reads only the newest segments, and loses no finding by that. */
import {
  open,
  readdir,
  readFile,
  rename,
  rm,
  utimes,
  writeFile,
  appendFile,
  truncate,
} from "node:fs/promises";
import { dirname, join } from "node:path";
import { expect } from "chai";
import type { ArchiveAudit } from "../../../src/audit/archive/archive-audit.js";
import {
  openHistory,
  readBookmark,
  runArchive,
  writeBookmark,
  type ArchiveRun,
} from "../../../src/audit/index.js";
import { HsmError } from "../../../src/base/errors.js";
import { rangeOf, Receipts } from "../../../src/streams/topics/receipts.js";
import { dayMs } from "../../../src/base/util/durations.js";
import { failure } from "../../support/errors.js";
import { eventually } from "../../support/eventually.js";
import { succeed } from "../../support/run.js";
import { procedure } from "../../support/steps.js";
import { waitForSlowNodes } from "../../support/patient-clients.js";
import { replacements } from "../../support/replace.js";
import { AgentCluster } from "../../support/agents.js";
import { succeedThsm } from "../../support/commands.js";
import { startRig, type Rig } from "./rig.js";

describe("the auditor of a cluster that has not signed yet", function () {
  this.timeout(120_000);
  const hosts = new AgentCluster({ servers: 1, isArchiving: true });
  after(() => hosts.close());

  it("has a clean audit, and saves no checkpoint", async () => {
    await hosts.install();
    await hosts.start();
    const configFile = hosts.path("aud", "auditor.toml");
    await appendFile(configFile, 'archive = "../archive"\n');
    expect((await runArchive({ configFile })).audit).to.include({ clean: true });
    expect(await runArchive({ configFile })).to.include({ outcome: "not-due", findings: 0 });
    expect(await readdir(hosts.path("archive"))).not.to.include("checkpoints");
  });
});

describe("the daily audit of an archive", function () {
  this.timeout(240_000);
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

  const segments = async (): Promise<string[]> =>
    (await readdir(rig.archive)).filter((name) => /^\d+$/.test(name));
  const at = (name: string = ""): string => join(rig.archive, "checkpoints", name);
  const archive = (): Promise<ArchiveRun> => runArchive({ configFile: rig.auditorFile });
  const thsmAudit = (...words: string[]): Promise<unknown> =>
    succeedThsm(["audit", ...words, "--as", rig.auditorFile]);

  async function signAndAwaitCheckpoints(): Promise<void> {
    waitForSlowNodes(replace);
    await rig.sign(2);
    await rig.hosts.settled();
    const { last } = (await rig.reader.state("THSM_REQ"))!;
    for (const node of rig.nodes.keys()) {
      const subject = `thsm.v1.audit.node.${node}.checkpoint`;
      await eventually("a checkpoint", async () => {
        const message = await rig.reader.last("THSM_AUDIT", subject);
        return Buffer.from(message?.payload ?? []).includes(`"size":${last},`);
      });
    }
  }

  const replace = replacements();
  const step = procedure();

  step("saves each checkpoint once, and stays short", async () => {
    await signAndAwaitCheckpoints();
    await archive();
    await signAndAwaitCheckpoints();
    for (const fromSegment of [1, 2, 3])
      expect(await nextDay()).to.include({ clean: true, fromSegment });
    const names = (await readdir(at())).toSorted();
    expect(names.join()).to.match(/^000001-[\d-]+\.checkpoint,000002-[\d-]+\.checkpoint$/);
    await thsmAudit("verify", "--jobs", "1", "--checkpoint", at(names[1]));
  });

  step("stops no archiving if the folder of the checkpoints is unreadable", async () => {
    const [folder, aside] = [join(rig.archive, "checkpoints"), join(rig.archive, "../checkpoints")];
    const { length } = await segments();
    await rename(folder, aside);
    await writeFile(folder, "");
    await rig.sign(1);
    await rig.hosts.settled();
    await runArchive({ configFile: rig.auditorFile, isForced: true }).catch(() => undefined);
    expect(await segments()).to.have.length(length + 1);
    await rm(folder);
    await rename(aside, folder);
  });

  step("needs no repair after the checkpoints were truncated", async () => {
    for (const name of await readdir(at())) await truncate(at(name), 20);
    expect((await rig.audit()).findings).to.deep.equal([]);
    await archive();
    await thsmAudit(
      "verify",
      "--jobs",
      "1",
      "--checkpoint",
      at((await readdir(at())).toSorted().at(-1)),
    );
  });

  step("has checkpoints that reveal an audit log that ends too early", async () => {
    await signAndAwaitCheckpoints();
    await thsmAudit("checkpoint", "--out", at("own.checkpoint"));
    const { findings } = await rig.audit({ exportDir: rig.archive });
    expect([...new Set(findings.map(({ code }) => code))]).to.have.members([
      "AUDIT_CHECKPOINT_BEYOND_STREAM",
      "AUDIT_CHECKPOINT_NOT_RECORDED",
    ]);
    expect(await nextDay()).to.include({ clean: true });
  });

  step("has the same finding as the live audit if a checkpoint is invalid", async () => {
    const text = await readFile(at("own.checkpoint"), "utf8");
    await writeFile(at("own.checkpoint"), text.replace("\n", "\n1"));
    const { findings } = await nextDay();
    expect(findings.map(({ code }) => code)).to.deep.equal(["AUDIT_CHECKPOINT_BAD"]);
    expect(findings[0]?.text).to.contain(at("own.checkpoint"));
    expect((await rig.audit()).findings).to.deep.equal(findings);
    await rm(at("own.checkpoint"));
    expect(await nextDay()).to.include({ clean: true });
    expect(await archive()).to.include({ findings: 0 });
  });

  step("reads only the new segment and the previous segment", async () => {
    waitForSlowNodes(replace);
    await rig.sign(20);
    await nextDay();
    const { length: newest } = await segments();
    for (const fromSegment of [newest, newest + 1]) {
      await rig.sign(3);
      const audit = await nextDay();
      expect(audit).to.include({ fromSegment, clean: true });
      if (fromSegment > newest) expect(audit.summary.requests).to.be.within(6, 10);
    }
  });

  step("lets a narrow question skip the audited entries, but not the later ones", async () => {
    const { length: newest } = await segments();
    await signAndAwaitCheckpoints();
    const list = async (...flags: string[]) => {
      const { stdout, text } = await succeedThsm([
        "audit",
        "list",
        ...flags,
        "--as",
        rig.auditorFile,
      ]);
      return { lines: stdout.toString().split("\n").toSorted(), notes: text };
    };
    const { lines, notes } = await list("--key", rig.signingKey.keyId);
    expect(notes).to.contain(`all entries after segment ${newest}.`);
    expect(lines).to.deep.equal((await list()).lines);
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
    const { length: newest } = await segments();
    expect(await nextDay()).to.include({ clean: true, fromSegment: newest });
  });

  step("reads the whole archive once a week", async () => {
    const [path, owner] = [join(rig.archive, "bookmark"), { cluster: rig.cluster, auditor: "aud" }];
    const mark = (await readBookmark(path, owner))!;
    await writeBookmark(path, { ...mark, time: ago(6) }, owner, rig.key("aud"));
    expect(await nextDay()).not.to.have.property("fromSegment");
  });

  step("pauses after two audits that did not finish, and writes no segments for them", async () => {
    const configFile = rig.auditorFile;
    const onProgress = (stage: string): void => {
      if (stage === "verified") throw new HsmError("ERR_ABORTED", "a test");
    };
    for (const isForced of [true, false])
      await failure(runArchive({ configFile, isForced, onProgress }), "ERR_ABORTED");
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
