import { expect } from "chai";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { silentLogger } from "../../src/base/log.js";
import { Journal } from "../../src/node/storage/journal.js";
import { NodeOutbox } from "../../src/node/storage/outbox.js";
import { PublishError } from "../../src/streams/access/publish.js";
import { streamNames } from "../../src/streams/wire/subjects.js";
import { filesSyncedBy } from "../support/synced-files.js";
import { memoryCluster } from "./memory-cluster.js";

describe("a node's outbox", () => {
  it("saves the position of the last published message so that it survives a power cut", async () => {
    const dir = mkdtempSync(join(tmpdir(), "thsm-outbox-"));
    const { cluster, keys } = memoryCluster();
    const own = { directory: join(dir, "journal"), key: keys.n1, cluster, log: silentLogger };
    const journal = await Journal.open({ ...own, onFailure: () => undefined });
    const outbox = new NodeOutbox({
      journal,
      publisher: { publish: () => Promise.resolve({ seq: 1 }) },
      markerPath: join(dir, "published"),
      published: 0,
      log: silentLogger,
    });
    const synced = await filesSyncedBy(dir, async () => {
      const { stored } = await outbox.append<{ time: string }>(streamNames.audit, "audit", {
        time: new Date().toISOString(),
      });
      await stored;
      await outbox.close();
    });
    await journal.close();
    rmSync(dir, { recursive: true });
    expect(synced).to.include("published");
  });

  it("makes NATS store an event a second time only if the key's state machine refused the first copy", async () => {
    const dir = mkdtempSync(join(tmpdir(), "thsm-outbox-"));
    const { cluster, keys } = memoryCluster();
    const own = { directory: join(dir, "journal"), key: keys.n1, cluster, log: silentLogger };
    const journal = await Journal.open({ ...own, onFailure: () => undefined });
    const [refused, repeats] = [new Set<string>(), [] as unknown[]];
    const outbox = new NodeOutbox({
      journal,
      publisher: {
        publish: (_, limits) => Promise.resolve({ seq: repeats.push(limits?.isRepeat) }),
      },
      markerPath: join(dir, "published"),
      published: 0,
      log: silentLogger,
      wasRefused: (hash) => refused.has(hash),
    });
    const body = { time: new Date().toISOString() };
    const { entry, stored } = await outbox.append<{ time: string }>(streamNames.keys, "key", body);
    await stored;
    refused.add(entry.message.hash);
    await outbox.publish(entry);
    await outbox.close();
    await journal.close();
    rmSync(dir, { recursive: true });
    expect(repeats).to.deep.equal([false, true]);
  });

  it("publishes signature shares while another stream is full", async () => {
    const dir = mkdtempSync(join(tmpdir(), "thsm-outbox-"));
    const { cluster, keys } = memoryCluster();
    const own = { directory: join(dir, "journal"), key: keys.n1, cluster, log: silentLogger };
    const journal = await Journal.open({ ...own, onFailure: () => undefined });
    const outbox = new NodeOutbox({
      journal,
      publisher: {
        publish: ({ stream }) =>
          stream === streamNames.audit
            ? Promise.reject(new PublishError("ERR_STREAM_FULL", "no room", false))
            : Promise.resolve({ seq: 1 }),
      },
      markerPath: join(dir, "published"),
      published: 0,
      log: silentLogger,
    });
    try {
      const body = { time: new Date().toISOString() };
      // As many as a node publishes in half a day.
      const written = Promise.all(
        Array.from({ length: 1000 }, () =>
          outbox.append<{ time: string }>(streamNames.audit, "audit", body),
        ),
      );
      // Otherwise new messages would hide a hung disk from the node's health check.
      expect(outbox.progress, "before the write").to.deep.equal({ isWaiting: true, done: 0 });
      await written;
      expect(outbox.progress).to.deep.equal({ isWaiting: false, done: 1000 });
      await (
        await outbox.append<{ time: string }>(streamNames.shares, "share", body)
      ).stored;
      expect(outbox.published).to.equal(0);
    } finally {
      await outbox.close();
      await journal.close();
      rmSync(dir, { recursive: true });
    }
  });
});
