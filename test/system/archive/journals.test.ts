/** @module Nodes crash with shares that the client has received and NATS has not stored, and publish them late. They then delete the journal files that the auditor has confirmed. */
import { appendFile, readFile, rename, utimes, writeFile, readdir, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { expect } from "chai";
import { jetstreamManager } from "@nats-io/jetstream";
import { runArchive, readLastAudit, type ArchiveRun, type Mark } from "../../../src/audit/index.js";
import { readNodeConfig } from "../../../src/node/config.js";
import { setAside } from "../../../src/node/storage/journal.js";
import { listSegments, segmentPath } from "../../../src/streams/files/journal-segments.js";
import { chainRunsOf, type Archived } from "../../../src/streams/wire/receipt-event.js";
import { Receipts } from "../../../src/streams/topics/receipts.js";
import { dayMs } from "../../../src/base/util/durations.js";
import { segmentNumber } from "../../../src/audit/archive/segment.js";
import { connect } from "../../../src/index.js";
import { succeedThsm } from "../../support/commands.js";
import { eventually } from "../../support/eventually.js";
import { procedure } from "../../support/steps.js";
import { waitForSlowNodes } from "../../support/patient-clients.js";
import { replacements } from "../../support/replace.js";
import { startRig, type Rig } from "./rig.js";

describe("a node's journal, beside an archiving auditor,", function () {
  this.timeout(240_000);
  let rig: Rig;
  let bookmark: Mark;
  before(async () => (rig = await startRig(200)));
  after(() => rig.stop());

  const archive = (): Promise<ArchiveRun> => runArchive({ configFile: rig.auditorFile });
  const segments = async (): Promise<number> =>
    (await readdir(rig.archive)).filter((name) => segmentNumber(name)).length;

  async function edit(name: string, fields: object): Promise<void> {
    const file = join(rig.archive, name);
    const before = JSON.parse(await readFile(file, "utf8")) as object;
    await writeFile(file, JSON.stringify({ ...before, ...fields }));
  }

  async function nextDay(): Promise<ArchiveRun> {
    await edit("last-audit.json", { time: new Date(Date.now() - dayMs) });
    return await archive();
  }

  /** Stores messages that have nothing to do with the missing ones. */
  async function openAndCloseSession(): Promise<void> {
    const client = await connect({ configFile: rig.hosts.path("alice", "client.toml") });
    await client.openSession("zones", "bystander");
    await client.close();
  }

  const replace = replacements();
  const step = procedure();

  step(
    "has late shares, which are a finding that names the node, and a crash as a possible cause",
    async () => {
      waitForSlowNodes(replace);
      await rig.sign(3);
      await rig.hosts.settled();
      expect(await archive()).to.include({ findings: 0 });
      // For a node, this is like the loss of the stream's leader, but it lasts until the test ends it.
      const { streams } = await jetstreamManager(rig.admin);
      const { config } = await streams.info("THSM_SHARE");
      await rig.hosts.stop("agent-s1");
      await streams.update("THSM_SHARE", { max_msg_size: 16 });
      await rig.sign(1);
      for (const node of rig.nodes.values()) await node.kill();
      await streams.update("THSM_SHARE", config);
      rig.hosts.startAgent("s1");
      const texts = await eventually("the client's result", async () => {
        const { findings } = await rig.audit(
          { isAtOnce: true },
          { onMark: (one) => (bookmark = one) },
        );
        const found = findings.filter(({ code }) => code === "AUDIT_RESULT_WITHOUT_QUORUM");
        return found.length > 0 ? found : undefined;
      });
      for (const { text, basis } of texts) {
        expect(text).to.match(/names node (n\d), whose shares are not stored.* either \1 crashed/);
        // Acknowledgements of release 0.5.0 identify the finding by this text.
        expect(basis).to.match(/^the result of request .* whose shares are not stored$/);
      }
      expect((await nextDay()).findings).to.be.at.least(2);
      const awaited = JSON.parse(await readFile(join(rig.archive, "awaited.json"), "utf8"));
      expect(awaited).to.include({ fromSegment: 1, repeats: 0 });
    },
  );

  step(
    "has late shares that stay a finding, and cause no audit or segment while other messages arrive",
    async () => {
      // The margin for the senders' clocks has passed.
      await edit("awaited.json", { signedBefore: new Date() });
      const before = await segments();
      for (let i = 0; i < 2; i++) {
        await openAndCloseSession();
        const run = await archive();
        expect(run).not.to.have.property("audit");
        expect(run.findings).to.be.at.least(2);
      }
      expect(await segments()).to.equal(before);
    },
  );

  step(
    "has late shares that are audited again if an earlier release has stored the verdict",
    async () => {
      await rm(join(rig.archive, "awaited.json"));
      expect((await archive()).audit).to.include({ clean: false });
      expect(await archive()).not.to.have.property("audit");
    },
  );

  step("causes a limited number of audits if messages only look late", async () => {
    const signedBefore = new Date(Date.now() + dayMs);
    await edit("awaited.json", { signedBefore });
    await openAndCloseSession();
    expect((await archive()).audit).to.include({ clean: false });
    const { repeats } = JSON.parse(await readFile(join(rig.archive, "awaited.json"), "utf8"));
    expect(repeats).to.equal(2);
    await edit("awaited.json", { signedBefore, repeats: 10 });
    await openAndCloseSession();
    expect(await archive()).not.to.have.property("audit");
  });

  step(
    "clears the finding in every kind of audit once the nodes have published their late shares",
    async () => {
      expect((await nextDay()).findings).to.be.at.least(2);
      await edit("awaited.json", { signedBefore: new Date(), fromSegment: 1 });
      await Promise.all([...rig.nodes.keys()].map((name) => rig.startNode(name)));
      expect((await rig.audit()).findings).to.deep.equal([]);
      expect((await rig.audit({}, { bookmark })).findings).to.deep.equal([]);
      const metrics = join(rig.dir, "audit.prom");
      const flags = ["--as", rig.auditorFile, "--metrics", metrics, "--jobs", "1"];
      const { text } = await succeedThsm(["audit", "archive", ...flags]);
      expect(text).to.contain("the audit from segment 1 on is clean");
      expect(await readFile(metrics, "utf8")).to.contain("thsm_audit_findings 0");
      // The monitoring service serves this.
      expect(await readLastAudit(rig.archive)).to.include({ findings: 0 });
      expect(await archive()).to.include({ outcome: "not-due", findings: 0 });
    },
  );

  /** The day's fifth and later receipts need streams that have grown. */
  const grow = (): Promise<void> => rig.sign(40);

  async function archiveNow(): Promise<Archived> {
    const { receipt } = await runArchive({ configFile: rig.auditorFile, isForced: true });
    expect(receipt).to.equal("stored");
    return (await new Receipts(rig.cluster, rig.reader).update()).of("aud")!.event;
  }

  step(
    "has files that are confirmed as archived only if confirmJournals is set, and then from the archive's first segment on",
    async () => {
      await grow();
      expect((await archiveNow()).chains).to.equal(undefined);
      await appendFile(rig.auditorFile, "confirmJournals = true\n");
      await grow();
      const runs = chainRunsOf(await archiveNow()).filter(({ first }) => first === 1);
      expect(runs.map(({ node }) => node)).to.deep.equal(["n1", "n2", "n3"]);
    },
  );

  step("loses its confirmed files, and the node then starts and signs as before", async () => {
    const configFile = rig.hosts.path("n1", "node.toml");
    await grow();
    await rig.hosts.settled();
    await rig.nodes.get("n1")!.kill();
    // Two days pass.
    const now = Date.now.bind(Date);
    Date.now = () => now() + 2 * dayMs;
    await archiveNow().finally(() => (Date.now = now));
    // A real file has 16 MiB, and here has one line.
    const directory = join((await readNodeConfig(configFile)).dataDir, "journal");
    const lines = (await readFile(segmentPath(directory, 1), "utf8")).split("\n").slice(0, -1);
    for (const [i, line] of lines.entries()) {
      await writeFile(segmentPath(directory, i + 1), `${line}\n`, { mode: 0o600 });
      await utimes(segmentPath(directory, i + 1), 0, new Date(Date.now() - 2 * dayMs));
    }
    await appendFile(configFile, "journalDays = 1\n");
    await rig.startNode("n1");
    // The last messages may have been unpublished at the kill.
    await eventually("the deletion", async () => (await listSegments(directory))[0]!.first > 4);
    await rig.nodes.get("n1")!.kill();
    await rig.nodes.get("n2")!.kill();
    await rig.startNode("n1");
    await rig.sign(3);
    expect((await rig.audit()).findings).to.deep.equal([]);
  });

  step(
    "is read by thsm audit journal, which also reads the journal's subfolder of unconfirmed files",
    async () => {
      const directory = join(
        (await readNodeConfig(rig.hosts.path("n1", "node.toml"))).dataDir,
        "journal",
      );
      const folder = join(directory, "unconfirmed-1-1");
      await setAside((await listSegments(directory)).slice(0, 1), folder);
      const cluster = rig.hosts.path("aud", "cluster.toml");
      const { text } = await succeedThsm(["audit", "journal", "--cluster", cluster, directory]);
      expect(text).to.include(`${folder}: node n1`).and.include(`${directory}: node n1`);
    },
  );

  step("is not confirmed as archived if the archive is damaged", async () => {
    const segment = join(rig.archive, "000001");
    await rename(segment, join(dirname(rig.archive), "lost"));
    const { segment: newest = "" } = await runArchive({
      configFile: rig.auditorFile,
      isForced: true,
      handOverMs: 1,
    });
    expect(await readFile(join(newest, "receipt"), "utf8")).not.to.include('"chains"');
  });
});
