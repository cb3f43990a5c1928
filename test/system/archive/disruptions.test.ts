/** @module Archiving with a former leader, a second auditor that interferes, an interrupted trim, and a store that is lost and recovered. */
import { mkdir, rm } from "node:fs/promises";
import { expect } from "chai";
import { runArchive, type ArchiveRun } from "../../../src/audit/index.js";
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
import { startRig, type Rig } from "./rig.js";

describe("the archiving of the audit log, when it is disrupted,", function () {
  this.timeout(120_000);
  let rig: Rig;
  before(async () => (rig = await startRig(200)));
  after(() => rig.stop());

  const archive = (): Promise<ArchiveRun> =>
    runArchive({ configFile: rig.auditorFile, isForced: true });
  const step = procedure();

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
    rig.hosts.startAgent("s1");
    await rig.hosts.until(
      "the normal limit",
      async () => !isShrunk(await infoOf(rig.admin, "THSM_SHARE")),
    );
    // The day's fifth receipt needs streams that have grown.
    await rig.sign(40);
    expect(await archive()).to.include({ receipt: "stored", findings: 0 });
  });

  step(
    "continues after the recovery of a lost NATS store, and receipts from before the recovery do not justify deleting new entries",
    async () => {
      const { hosts } = rig;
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
