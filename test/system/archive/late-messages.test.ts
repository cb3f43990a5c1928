/** @module Nodes crash with shares that the client has received and NATS has not stored. The verdict follows the facts. */
import { readdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { jetstreamManager } from "@nats-io/jetstream";
import { expect } from "chai";
import { segmentNumber } from "../../../src/audit/archive/segment.js";
import { readLastAudit, runArchive, type ArchiveRun, type Mark } from "../../../src/audit/index.js";
import { connect } from "../../../src/index.js";
import { dayMs } from "../../../src/util/durations.js";
import { succeedThsm } from "../../support/commands.js";
import { eventually } from "../../support/eventually.js";
import { waitForSlowNodes } from "../../support/patient-clients.js";
import { replacements } from "../../support/replace.js";
import { procedure } from "../../support/steps.js";
import { startRig, type Rig } from "./rig.js";

describe("shares that exist only in the journals of crashed nodes", function () {
  this.timeout(240_000);
  let rig: Rig;
  let bookmark: Mark;
  before(async () => (rig = await startRig(400)));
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
    const client = await connect({ configFile: rig.hosts.at("alice", "client.toml") });
    await client.openSession("zones", "bystander");
    await client.close();
  }

  const replace = replacements();
  const step = procedure();

  step("are a finding that names the node, and a crash as a possible cause", async () => {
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
  });

  step("stay a finding, and cause no audit or segment while other messages arrive", async () => {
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
  });

  step("are audited again if an earlier release has stored the verdict", async () => {
    await rm(join(rig.archive, "awaited.json"));
    expect((await archive()).audit).to.include({ clean: false });
    expect(await archive()).not.to.have.property("audit");
  });

  step("cause a limited number of audits if messages only look late", async () => {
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

  step("clear in every kind of audit once the nodes have published them", async () => {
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
  });
});
