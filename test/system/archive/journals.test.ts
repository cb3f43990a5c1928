/** @module A real node deletes the journal files that a real auditor has confirmed. */
import { appendFile, readFile, rename, utimes, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { expect } from "chai";
import { runArchive } from "../../../src/audit/index.js";
import { readNodeConfig } from "../../../src/node/config.js";
import { setAside } from "../../../src/node/storage/journal.js";
import { listSegments, segmentPath } from "../../../src/streams/files/journal-segments.js";
import { chainRunsOf, type Archived } from "../../../src/streams/wire/receipt-event.js";
import { Receipts } from "../../../src/streams/topics/receipts.js";
import { dayMs } from "../../../src/util/durations.js";
import { succeedThsm } from "../../support/commands.js";
import { eventually } from "../../support/eventually.js";
import { procedure } from "../../support/steps.js";
import { startRig, type Rig } from "./rig.js";

describe("a node's journal files whose entries an auditor has archived", function () {
  this.timeout(120_000);
  let rig: Rig;
  before(async () => (rig = await startRig(200)));
  after(() => rig.stop());

  async function archive(): Promise<Archived> {
    const { receipt } = await runArchive({ configFile: rig.auditorFile, isForced: true });
    expect(receipt).to.equal("stored");
    return (await new Receipts(rig.cluster, rig.reader).update()).of("aud")!.event;
  }

  const step = procedure();

  step(
    "are confirmed as archived only if confirmJournals is set, and then from the archive's first segment on",
    async () => {
      await rig.sign(10);
      expect((await archive()).chains).to.equal(undefined);
      await appendFile(rig.auditorFile, "confirmJournals = true\n");
      await rig.sign(10);
      const runs = chainRunsOf(await archive()).filter(({ first }) => first === 1);
      expect(runs.map(({ node }) => node)).to.deep.equal(["n1", "n2", "n3"]);
    },
  );

  step("are deleted by a node, which then starts and signs as before", async () => {
    const configFile = rig.hosts.at("n1", "node.toml");
    await rig.nodes.get("n1")!.kill();
    // Two days pass.
    const now = Date.now.bind(Date);
    Date.now = () => now() + 2 * dayMs;
    await archive().finally(() => (Date.now = now));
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
    "are read by thsm audit journal, which also reads the journal's subfolder of unconfirmed files",
    async () => {
      const directory = join(
        (await readNodeConfig(rig.hosts.at("n1", "node.toml"))).dataDir,
        "journal",
      );
      const folder = join(directory, "unconfirmed-1-1");
      await setAside((await listSegments(directory)).slice(0, 1), folder);
      const cluster = rig.hosts.at("aud", "cluster.toml");
      const { text } = await succeedThsm(["audit", "journal", "--cluster", cluster, directory]);
      expect(text).to.include(`${folder}: node n1`).and.include(`${directory}: node n1`);
    },
  );

  step("are not confirmed as archived if the archive is damaged", async () => {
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
