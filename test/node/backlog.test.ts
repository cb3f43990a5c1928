import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { silentLogger as log } from "../../src/base/log.js";
import { readBacklog } from "../../src/node/storage/backlog.js";
import { segmentPath } from "../../src/streams/files/journal-segments.js";
import { Journal } from "../../src/node/storage/journal.js";
import { reconcile } from "../../src/node/storage/reconcile.js";
import type { SignedMessage } from "../../src/streams/wire/envelope.js";
import { memoryCluster } from "./memory-cluster.js";
import { NodeOutbox } from "../../src/node/storage/outbox.js";

const { cluster, keys } = memoryCluster();
const day = (n: number): string => new Date(Date.UTC(2026, 0, n)).toISOString();

describe("the journal messages that a starting node still has to publish", () => {
  let directory: string, marker: string, journal: Journal, messages: SignedMessage[];
  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), "thsm-backlog-"));
    marker = join(directory, "published");
    const options = { directory, key: keys.n1, cluster, log, segmentBytes: 1 };
    journal = await Journal.open({ ...options, onFailure: () => undefined });
    messages = [];
    for (let n = 1; n <= 6; n++) {
      const entry = await journal.append("THSM_AUDIT", "thsm.v1.audit.node.n1", { time: day(n) });
      messages[n] = entry.message;
    }
  });
  afterEach(async () => {
    await journal.close();
    await rm(directory, { recursive: true });
  });

  /** What a start publishes if the stream has this state, and ends with message `head` of this node. */
  async function republished(head: number, state: object): Promise<number[]> {
    const { published, unpublished, isMarkerLost } = await readBacklog(journal, marker, log);
    const reader = {
      last: (stream: string) => (stream === "THSM_AUDIT" ? messages[head] : undefined),
      state: () =>
        Promise.resolve({
          created: day(1),
          first: 1,
          last: 50,
          usage: { since: day(5) },
          ...state,
        }),
    };
    const outbox = { published, publish: () => undefined, holdMarker: () => undefined };
    const options = { node: "n1", cluster, journal, reader, outbox, isThorough: isMarkerLost };
    return [...(await reconcile(options as never)), ...unpublished].map(({ n }) => n);
  }

  it("start after the saved position of the last published message, if that position is intact", async () => {
    await writeFile(marker, "4");
    expect(await republished(6, {})).to.deep.equal([5, 6]);
  });

  it("are the messages that the stream lacks, if the saved publishing position is missing, damaged or too high", async () => {
    for (const text of [undefined, "", "\0\0", "7"]) {
      if (text !== undefined) await writeFile(marker, text);
      expect(await republished(6, {}), text).to.deep.equal([]);
      expect(await republished(2, {}), text).to.deep.equal([3, 4, 5, 6]);
    }
  });

  it("exclude messages that were trimmed or belonged to an earlier NATS store, if no publishing position is saved", async () => {
    expect(await republished(0, { first: 40 })).to.deep.equal([5, 6]);
    expect(await republished(0, { first: 0, last: 0, created: day(4) })).to.deep.equal([4, 5, 6]);
    expect(await republished(0, { first: 51 })).to.deep.equal([6]);
  });

  it("keep the node from rewriting a damaged publishing position while a full stream refuses one of them", async () => {
    await writeFile(marker, "7");
    await readBacklog(journal, marker, log);
    const publish = ({ stream }: SignedMessage) =>
      stream === "THSM_AUDIT" ? Promise.reject(new Error("full")) : Promise.resolve({ seq: 1 });
    const outbox = new NodeOutbox({
      journal,
      publisher: { publish },
      markerPath: marker,
      published: 6,
      log,
    });
    const reader = {
      last: () => undefined,
      state: () => Promise.resolve({ created: day(1), first: 0, last: 0 }),
    };
    await reconcile({ node: "n1", cluster, journal, reader, outbox, isThorough: true } as never);
    const { stored } = await outbox.append<{ time: string }>("THSM_SHARE", "share", {
      time: day(7),
    });
    await stored;
    await outbox.close();
    expect(await readBacklog(journal, marker, log)).to.include({ isMarkerLost: true });
  });

  it("exclude messages whose journal file was deleted", async () => {
    await writeFile(marker, "1");
    for (const n of [1, 2, 3]) await rm(segmentPath(directory, n));
    expect(await readBacklog(journal, marker, log)).to.include({ published: 3 });
  });
});
