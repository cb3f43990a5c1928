/** @module Routine commands do about as much in an old cluster as in a new one. */
import { cp, rm } from "node:fs/promises";
import { TLSSocket } from "node:tls";
import { expect } from "chai";
import { Archive } from "../../../src/audit/archive/archive.js";
import { segmentName, writeReceipt } from "../../../src/audit/archive/segment.js";
import { runArchive } from "../../../src/audit/index.js";
import { clusterStatus } from "../../../src/health/index.js";
import { renewCertificates } from "../../../src/admin/cluster/renew.js";
import { messageHeaders } from "../../../src/streams/connection/headers.js";
import { JetStreamRequests } from "../../../src/streams/access/questions.js";
import { StreamReader } from "../../../src/streams/access/read.js";
import { Receipts } from "../../../src/streams/topics/receipts.js";
import { TopicReader } from "../../../src/streams/topics/topic-reader.js";
import { signClusterEvent } from "../../../src/streams/wire/cluster-events.js";
import type { SignedMessage } from "../../../src/streams/wire/envelope.js";
import { keySubject } from "../../../src/streams/wire/subjects.js";
import { dayMs } from "../../../src/base/util/durations.js";
import { AgentCluster } from "../../support/agents.js";
import { natsServers } from "../../support/nats-servers.js";
import { replacements } from "../../support/replace.js";
import { runsAll } from "../../support/slow.js";
import { procedure } from "../../support/steps.js";

const years = runsAll ? 10 : 1;

describe("a cluster with years of archives", function () {
  this.timeout(300_000);
  const site = new AgentCluster({
    binary: natsServers.at(-1)!,
    storage: 512 << 20,
    isArchiving: true,
  });
  const [replace, step] = [replacements(), procedure()];
  const viewers = ["op/operator.toml", "aud/auditor.toml", "alice/client.toml"];
  const young: number[] = [];
  const archive = () =>
    runArchive({ configFile: site.path("aud/auditor.toml"), directory: site.path("archive") });
  const segmentAt = (number: number): string => site.path("archive", segmentName(number));
  after(() => site.close());

  /** Counts the requests to JetStream. A busy machine sends some twice, with the same reply subject. */
  async function roundTrips(config: string, daysAhead = 0): Promise<number> {
    const [write, now] = [Reflect.get(TLSSocket.prototype, "write"), Date.now.bind(Date)];
    const replies = new Set<string>();
    replace.value(Date, "now", () => now() + daysAhead * dayMs);
    replace.value(
      TLSSocket.prototype,
      "write",
      function (this: TLSSocket, ...args: [Uint8Array | string]) {
        for (const [request] of Buffer.from(args[0])
          .toString()
          .matchAll(/PUB \$JS\S+ _INBOX\S+/g))
          replies.add(request);
        return write.apply(this, args);
      },
    );
    await clusterStatus(site.path(config)).finally(() => replace.restore());
    return replies.size;
  }

  /** Stores copies of the newest receipt, up to this segment. */
  async function storeReceipts(last: number): Promise<SignedMessage[]> {
    const connection = await site.connect("op");
    const { event, message } = (
      await new Receipts(site.cluster, new StreamReader(connection)).update()
    ).of("aud")!;
    const stored: SignedMessage[] = [];
    for (let segment = event.segment + 1; segment <= last; segment++) {
      const previous = (stored.at(-1) ?? message).hash;
      const next = signClusterEvent(
        site.keys.get("aud")!,
        Object.assign({}, event, { segment, previous }),
      );
      await connection.request(next.subject, next.payload, {
        headers: messageHeaders(next),
        timeout: 60_000,
      });
      stored.push(next);
    }
    return stored;
  }

  step(
    "is first installed without old archives, to measure a new cluster's NATS round trips for thsm status",
    async () => {
      await site.install();
      await site.start();
      await site.startServing();
      await archive();
      for (const config of viewers) young.push(await roundTrips(config));
      expect(Math.min(...young)).to.be.above(5);
    },
  );

  step(
    "has an archive timer that opens only the newest segments while nothing is due",
    async () => {
      for (const [i, receipt] of (await storeReceipts(50)).entries()) {
        await cp(segmentAt(1), segmentAt(i + 2), { recursive: true });
        await writeReceipt(segmentAt(i + 2), receipt);
      }
      const add = Reflect.get(Archive.prototype, "add");
      let opened = 0;
      replace.value(Archive.prototype, "add", function (this: Archive, ...args) {
        opened += 1;
        return add.apply(this, args);
      });
      expect(await archive()).to.deep.equal({
        outcome: "not-due",
        segment: segmentAt(50),
        receipt: "stored",
        findings: 0,
      });
      expect(opened).to.equal(32);
      await rm(segmentAt(2), { recursive: true });
      expect((await archive()).audit?.findings.map(({ code }) => code)).to.include(
        "AUDIT_ARCHIVE_DAMAGED",
      );
    },
  );

  step("reads the receipts in batches, and misses none if replies are lost", async () => {
    const connection = await site.connect("op");
    // A busy server may be too late for one batch.
    const reader = await site.until("a whole batch", async () => {
      const fresh = new StreamReader(connection);
      const batch = await fresh.nextEntries("THSM_KEY", keySubject("receipt"), 1, Infinity);
      return batch.length >= 50 ? fresh : undefined;
    });
    const gather = Reflect.get(JetStreamRequests.prototype, "gather");
    let replies = 0;
    replace.value(
      JetStreamRequests.prototype,
      "gather",
      function (this: JetStreamRequests, subject, payload, take) {
        return gather.call(
          this,
          subject,
          payload,
          (answer) => replies++ % 10 === 0 || take(answer),
        );
      },
    );
    const segments = [];
    for await (const { event } of new TopicReader(site.cluster, reader, "receipt").read())
      if (event.type === "archived") segments.push(event.segment);
    expect(segments.slice(0, 50)).to.deep.equal(Array.from({ length: 50 }, (_, i) => i + 1));
  });

  step(
    `needs at most twice a new cluster's NATS round trips for a repeated thsm status in year ${years}`,
    async () => {
      await storeReceipts(365 * years);
      for (let year = 1; year <= years; year++) await renewCertificates(site.root);
      for (const [i, config] of viewers.entries()) {
        // The forecast of THSM_KEY searches only a stream that is older than two months.
        await roundTrips(config, 70);
        expect(await roundTrips(config, 70), config).to.be.at.most(2 * young[i]!);
      }
    },
  );
});
