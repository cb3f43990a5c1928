/** @module The archiving auditor saves checkpoints and compares the audit log with them, without any command. */
import { appendFile, readdir, readFile, rename, rm, truncate, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { runArchive, type ArchiveRun } from "../../../src/audit/index.js";
import { dayMs } from "../../../src/util/durations.js";
import { AgentCluster } from "../../support/agents.js";
import { succeedThsm } from "../../support/commands.js";
import { eventually } from "../../support/eventually.js";
import { waitForSlowNodes } from "../../support/patient-clients.js";
import { replacements } from "../../support/replace.js";
import { procedure } from "../../support/steps.js";
import { startRig, type Rig } from "./rig.js";

describe("the auditor of a cluster that has not signed yet", function () {
  this.timeout(120_000);
  const hosts = new AgentCluster({ servers: 1, isArchiving: true });
  after(() => hosts.close());

  it("has a clean audit, and saves no checkpoint", async () => {
    await hosts.install();
    await hosts.start();
    const configFile = hosts.at("aud", "auditor.toml");
    await appendFile(configFile, 'archive = "../archive"\n');
    expect((await runArchive({ configFile })).audit).to.include({ clean: true });
    expect(await runArchive({ configFile })).to.include({ outcome: "not-due", findings: 0 });
    expect(await readdir(hosts.at("archive"))).not.to.include("checkpoints");
  });
});

describe("the checkpoints of an archive", function () {
  this.timeout(240_000);
  let rig: Rig;
  before(async () => (rig = await startRig(400)));
  after(() => rig.stop());

  const at = (name: string = ""): string => join(rig.archive, "checkpoints", name);
  const archive = (): Promise<ArchiveRun> => runArchive({ configFile: rig.auditorFile });
  const audit = (...words: string[]): Promise<unknown> =>
    succeedThsm(["audit", ...words, "--as", rig.auditorFile]);

  async function nextDay(): Promise<ArchiveRun> {
    const file = join(rig.archive, "last-audit.json");
    const last = JSON.parse(await readFile(file, "utf8")) as object;
    await writeFile(file, JSON.stringify({ ...last, time: new Date(Date.now() - dayMs) }));
    return await archive();
  }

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

  step("are saved once each, and keep the daily audit short", async () => {
    await signAndAwaitCheckpoints();
    await archive();
    await signAndAwaitCheckpoints();
    for (const fromSegment of [1, 2, 3])
      expect((await nextDay()).audit).to.include({ clean: true, fromSegment });
    const names = (await readdir(at())).toSorted();
    expect(names.join()).to.match(/^000001-[\d-]+\.checkpoint,000002-[\d-]+\.checkpoint$/);
    await audit("verify", "--jobs", "1", "--checkpoint", at(names[1]));
  });

  step("stop no archiving if their folder is unreadable", async () => {
    const [folder, aside] = [join(rig.archive, "checkpoints"), join(rig.archive, "../checkpoints")];
    const segments = async (): Promise<string[]> =>
      (await readdir(rig.archive)).filter((name) => /^\d+$/.test(name));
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

  step("need no repair after they were truncated", async () => {
    for (const name of await readdir(at())) await truncate(at(name), 20);
    expect((await rig.audit()).findings).to.deep.equal([]);
    await archive();
    await audit(
      "verify",
      "--jobs",
      "1",
      "--checkpoint",
      at((await readdir(at())).toSorted().at(-1)),
    );
  });

  step("reveal an audit log that ends too early", async () => {
    await signAndAwaitCheckpoints();
    await audit("checkpoint", "--out", at("own.checkpoint"));
    const { findings } = await rig.audit({ exportDir: rig.archive });
    expect([...new Set(findings.map(({ code }) => code))]).to.have.members([
      "AUDIT_CHECKPOINT_BEYOND_STREAM",
      "AUDIT_CHECKPOINT_NOT_RECORDED",
    ]);
    expect((await nextDay()).audit).to.include({ clean: true });
  });

  step("cause the same finding in the daily and the live audit if one is invalid", async () => {
    const text = await readFile(at("own.checkpoint"), "utf8");
    await writeFile(at("own.checkpoint"), text.replace("\n", "\n1"));
    const { findings } = (await nextDay()).audit!;
    expect(findings.map(({ code }) => code)).to.deep.equal(["AUDIT_CHECKPOINT_BAD"]);
    expect(findings[0]?.text).to.contain(at("own.checkpoint"));
    expect((await rig.audit()).findings).to.deep.equal(findings);
    await rm(at("own.checkpoint"));
    expect(await nextDay()).to.include({ findings: 0 });
  });
});
