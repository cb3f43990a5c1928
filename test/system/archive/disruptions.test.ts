/** @module The readers of the audit log under faults: `thsm audit tail --cursor-file` with kills, failed writes and trimming, and archiving with a former leader, a second auditor that interferes, an interrupted trim, and a store that is lost and recovered. */
import { mkdir, rm, readFile, writeFile } from "node:fs/promises";
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { closeSync, existsSync, openSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import {
  runArchive,
  keptStreams,
  type ArchiveRun,
  type TailLine,
} from "../../../src/audit/index.js";
import { acceptHistory } from "../../../src/node/storage/history-check.js";
import { provision } from "../../../src/streams/layout/provision.js";
import { handOverSubject } from "../../../src/streams/topics/receipts.js";
import { limitsFor } from "../../../src/streams/layout/settings.js";
import { infoOf, isShrunk, restoreLimits, shrink } from "../../../src/streams/layout/shrink.js";
import { StreamReader } from "../../../src/streams/access/read.js";
import { nodeNames } from "../../node/harness.js";
import { procedure } from "../../support/steps.js";
import { runThsm } from "../../support/commands.js";
import { failure } from "../../support/errors.js";
import { thsmProgram } from "../../support/dev-cluster.js";
import { eventually } from "../../support/eventually.js";
import { waitForSlowNodes } from "../../support/patient-clients.js";
import { replacements } from "../../support/replace.js";
import { startRig, type Rig } from "./rig.js";

describe("the auditor, when it is disrupted,", function () {
  this.timeout(240_000);
  let rig: Rig;
  let child: ChildProcess | undefined;
  before(async () => (rig = await startRig(200)));
  after(() => rig.stop());

  const archive = (): Promise<ArchiveRun> =>
    runArchive({ configFile: rig.auditorFile, isForced: true });
  const replace = replacements();
  const step = procedure();

  const cursor = (): string => join(rig.dir, "tail.cursor");
  const feed = (): string => join(rig.dir, "feed.ndjson");
  const words = (): string[] => [
    "--json",
    "audit",
    "tail",
    "--as",
    rig.auditorFile,
    "--last",
    "1000",
    "--cursor-file",
    cursor(),
  ];

  function startTail(output: string = feed()): ChildProcess {
    const fd = openSync(output, "a");
    const args = [thsmProgram, ...words()];
    child = rig.hosts.adopt(spawn(process.execPath, args, { stdio: ["ignore", fd, "ignore"] }));
    closeSync(fd);
    return child;
  }

  async function endTail(signal: NodeJS.Signals): Promise<unknown> {
    child?.kill(signal);
    return (await once(child!, "exit"))[0];
  }

  async function lines(): Promise<TailLine[]> {
    const texts = (await readFile(feed(), "utf8")).split("\n").slice(0, -1);
    return texts.map((text) => JSON.parse(text) as TailLine);
  }

  async function awaitEveryEntry(): Promise<void> {
    for (const stream of keptStreams) {
      const { last } = (await rig.reader.state(stream))!;
      await eventually(`every entry of ${stream}`, async () => {
        const own = (await lines()).filter((line) => line.stream === stream && line.seq <= last);
        return new Set(own.map(({ seq }) => seq)).size === last;
      });
    }
    expect((await lines()).filter(({ type }) => type === "junk")).to.deep.equal([]);
  }

  /** It ends the trim that it finds. */
  async function restartAgent(): Promise<void> {
    rig.hosts.startAgent("s1");
    await rig.hosts.until(
      "the normal limit",
      async () => !isShrunk(await infoOf(rig.admin, "THSM_SHARE")),
    );
  }

  step(
    "misses nothing in thsm audit tail with a cursor file after a kill, or after output that could not be written",
    async () => {
      waitForSlowNodes(replace);
      startTail();
      await eventually("the cursor file", () => existsSync(cursor()));
      await rig.sign(2);
      await endTail("SIGKILL");
      await rig.sign(2);
      const saved = await readFile(cursor(), "utf8");
      expect((await once(startTail("/dev/full"), "exit"))[0]).to.be.above(0);
      expect(await readFile(cursor(), "utf8")).to.equal(saved);
      startTail();
      await awaitEveryEntry();
      expect(await endTail("SIGTERM")).to.equal(0);
    },
  );

  step(
    "starts a new line of the tail after one that a full disk has cut, and only then",
    async () => {
      const [before, torn] = [await readFile(feed(), "utf8"), '{"time":"20'];
      expect(before).to.not.include("\n\n");
      await writeFile(feed(), before + torn);
      await rig.sign(1);
      startTail();
      const read = (): Promise<string> => readFile(feed(), "utf8");
      await eventually("further lines", async () => (await read()).includes("}\n", before.length));
      await endTail("SIGTERM");
      expect((await read()).slice(before.length).split("\n")[0]).to.equal(torn);
      await writeFile(feed(), (await read()).replace(`${torn}\n`, ""));
    },
  );

  step("reads from the archive what was trimmed while the tail was stopped", async () => {
    waitForSlowNodes(replace);
    await rig.sign(3);
    await rig.hosts.settled();
    await runArchive({ configFile: rig.auditorFile });
    await rig.hosts.stop("agent-s1");
    await shrink(rig.admin, "THSM_SHARE", 1);
    const { streams } = JSON.parse(await readFile(cursor(), "utf8"));
    expect((await rig.reader.state("THSM_SHARE"))?.first).to.be.above(streams.THSM_SHARE.seq + 1);
    startTail();
    await awaitEveryEntry();
    await endTail("SIGTERM");
    await restartAgent();
  });

  step("refuses a tail with --quiet, or with a damaged cursor file", async () => {
    expect((await runThsm(["--quiet", ...words()])).text).to.contain("--quiet would discard");
    await writeFile(cursor(), "");
    const { code, text } = await runThsm(words());
    expect(text).to.contain("cannot use the cursor file");
    expect(code).to.equal(2);
  });

  /** A former leader of THSM_REQ answers the readers that `isMisled` selects. It lacks the last two entries, and passes for the leader until it hears of its successor. */
  async function withFormerLeader<T>(
    isMisled: (reader: StreamReader) => boolean,
    work: () => Promise<T>,
  ): Promise<T> {
    const { prototype } = StreamReader;
    const state = Reflect.get(prototype, "state");
    prototype.state = async function (stream, source) {
      const actual = await state.call(this, stream, source);
      const isStale = actual !== undefined && stream === "THSM_REQ" && isMisled(this);
      return isStale ? { ...actual, last: actual.last - 2 } : actual;
    };
    return await work().finally(() => (prototype.state = state));
  }

  step("begins no new history if a former leader answers once", async () => {
    await rig.sign(5);
    await rig.hosts.settled();
    await archive();
    let answers = 0;
    const run = await withFormerLeader(() => answers++ === 0, archive);
    expect(run).to.include({ receipt: "stored", findings: 0 });
  });

  step("writes no segment that ends before its predecessor", async () => {
    // The export has a reader of its own.
    let first: StreamReader | undefined;
    const run = withFormerLeader((reader) => reader !== (first ??= reader), archive);
    await failure(run, "ERR_CONFLICT");
    expect(await archive()).to.include({ receipt: "stored", findings: 0 });
  });

  step(
    "stores its receipt although another auditor redirects NATS replies to the receipt's subject",
    async () => {
      await rig.sign(25);
      await rig.hosts.changeRoster(await rig.hosts.adding("auditor", "other"));
      await rig.hosts.applied();
      const other = await rig.hosts.connect("other");
      const reply = handOverSubject("aud");
      let replies = 0;
      other.subscribe(reply, {
        callback(_, { headers }) {
          if (headers === undefined || headers.has("Nats-Sequence")) return void replies++;
          other.publish("$JS.API.DIRECT.GET.THSM_KEY.thsm.v1.key.receipt", "", { reply });
          other.publish("$JS.API.STREAM.INFO.THSM_KEY", "", { reply });
        },
      });
      await other.flush();
      expect(await archive()).to.include({ receipt: "stored", findings: 0 });
      expect(replies).to.be.above(0);
      await other.close();
      expect(rig.hosts.logs.get("agent-s1")).not.to.contain("receipt-not-stored");
    },
  );

  step("loses nothing if the only agent dies during a trim and returns", async () => {
    await rig.hosts.stop("agent-s1");
    await shrink(rig.admin, "THSM_SHARE", 40);
    await rig.sign(5);
    await restartAgent();
    // The day's fifth receipt needs streams that have grown.
    await rig.sign(40);
    expect(await archive()).to.include({ receipt: "stored", findings: 0 });
  });

  step(
    "continues after the recovery of a lost NATS store, and receipts from before the recovery do not justify deleting new entries",
    async () => {
      const { hosts } = rig;
      const reliesOnAudit = async (): Promise<boolean> =>
        (
          await runThsm(["audit", "list", "--client", "alice", "--as", rig.auditorFile])
        ).text.includes("The rest was not read");
      expect(await reliesOnAudit()).to.equal(true);
      for (const node of rig.nodes.values()) await node.kill();
      await hosts.stop("s1");
      await rm(hosts.path("s1", "store"), { recursive: true });
      await mkdir(hosts.path("s1", "store"));
      hosts.startServer("s1");
      const admin = await hosts.until("NATS", () =>
        hosts.connect("provisioner").catch(() => undefined),
      );
      await provision(admin, limitsFor(64 << 20), nodeNames, 1);
      const logs = nodeNames.map((name) => hosts.path(name, "data", "THSM_KEY.ndjson"));
      const operator = hosts.path("op", "operator.toml");
      const { code, text } = await hosts.thsmAs(
        "op/operator.toml",
        "cluster",
        "recover",
        "--as",
        operator,
        ...logs,
      );
      expect(code, text).to.equal(0);
      expect(await reliesOnAudit()).to.equal(false);
      const { receipt, audit } = await archive();
      expect(receipt).to.equal("stored");
      expect(audit?.summary.byCode.AUDIT_ARCHIVE_DIVERGED).to.equal(1);

      for (const name of nodeNames) await acceptHistory(hosts.path(name, "data"));
      await Promise.all(nodeNames.map((name) => rig.startNode(name)));
      await rig.sign(5);

      // The nodes republish in the background, which would change the list between the two commands.
      for (const node of rig.nodes.values()) await node.kill();
      await archive();
      const acknowledge = ["--json", "audit", "acknowledge", "--as", rig.auditorFile];
      const listed = await runThsm(acknowledge);
      const list = JSON.parse(listed.stdout.toString()) as { code: string };
      const confirm = ["--confirm", list.code, "--reason", "the store was lost"];
      const signed = await runThsm([...acknowledge, ...confirm]);
      expect(signed.code, signed.text).to.equal(0);
      const after = await archive();
      expect(after.findings, JSON.stringify(after.audit?.findings)).to.equal(0);
      expect(after.audit?.findings.map((one) => one.acknowledged?.code)).to.include(
        "AUDIT_ARCHIVE_DIVERGED",
      );
      expect((await rig.audit()).findings).to.deep.equal([]);

      // Only the lost store's receipts reach as far as these requests.
      await Promise.all(nodeNames.map((name) => rig.startNode(name)));
      await rig.sign(5);
      await shrink(admin, "THSM_REQ", 2);
      await restoreLimits(admin, "THSM_REQ");
      const { byCode } = (await rig.audit({ archive: false })).summary;
      expect(byCode).to.include({ AUDIT_SEQUENCE_GAP: 1 });
    },
  );
});
