import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { silentLogger } from "../../src/base/log.js";
import { Journal } from "../../src/node/storage/journal.js";
import { reconcile, type ReconcileOptions } from "../../src/node/storage/reconcile.js";
import { signMessage, type SignedMessage } from "../../src/streams/wire/envelope.js";
import { streamNames } from "../../src/streams/wire/subjects.js";
import { codeOf } from "../support/errors.js";
import { rosterCluster } from "../support/rosters.js";
import { memoryCluster } from "./memory-cluster.js";

const { cluster, keys } = memoryCluster();
const { shares, audit, keys: keyStream } = streamNames;

describe("the reconciliation of a node's journal with the streams", () => {
  let directory: string;
  let journal: Journal;
  let said: SignedMessage[];
  beforeEach(async () => {
    directory = mkdtempSync(join(tmpdir(), "thsm-reconcile-"));
    const options = { directory, key: keys.n1, cluster, log: silentLogger };
    journal = await Journal.open({ ...options, onFailure: () => undefined });
    const time = new Date().toISOString();
    const entries = [keyStream, audit, shares, keyStream, shares, audit, shares].map((stream) =>
      journal.append(stream, "thsm.v1.audit.node.n1", { time }),
    );
    said = (await Promise.all(entries)).map(({ message }) => message);
  });
  afterEach(async () => {
    await journal.close();
    rmSync(directory, { recursive: true, force: true });
  });

  /** Which numbers are published again, when the streams end with these messages. */
  const again = async (share?: SignedMessage, event?: SignedMessage, key?: SignedMessage) => {
    const published: number[] = [];
    await reconcile({
      node: "n1",
      cluster,
      journal,
      lastKeyEvent: key,
      reader: {
        last: (stream: string) => Promise.resolve(stream === shares ? share : event),
        state: () => Promise.resolve({ first: 1, last: 9 }),
      },
      outbox: { published: 7, publish: ({ n }: { n: number }) => published.push(n) },
    } as unknown as ReconcileOptions);
    return published;
  };

  it("republishes the messages that each stream has lost, in their original order", async () => {
    expect(await again(said[6], said[5], said[3])).to.deep.equal([]);
    expect(await again(said[2], said[5], said[0])).to.deep.equal([4, 5, 7]);
    expect(await again()).to.deep.equal([1, 2, 3, 4, 5, 6, 7]);
  });

  it("republishes no evicted message, even if an earlier message was stored again", async () => {
    const lostSince = async (sinceMs: number, share?: SignedMessage): Promise<number[]> => {
      const usage = { since: new Date(sinceMs).toISOString(), evicts: true };
      const lost = await reconcile({
        node: "n1",
        cluster: rosterCluster(),
        journal,
        lastKeyEvent: said[3],
        reader: {
          last: (stream: string) => Promise.resolve(stream === shares ? share : undefined),
          state: () => Promise.resolve({ first: 50, last: 99, usage }),
        },
        outbox: { published: 7, publish: () => undefined },
      } as unknown as ReconcileOptions);
      return lost.map(({ n }) => n);
    };
    expect(await lostSince(Date.now())).to.deep.equal([]);
    expect(await lostSince(Date.now(), said[2])).to.deep.equal([]);
    expect(await lostSince(0, said[2])).to.deep.equal([2, 5, 6, 7]);
  });

  it("fails if any stream has a different message under a hash chain number from the journal", async () => {
    for (const n of [2, 3, 8]) {
      const other = signMessage(keys.n1, shares, "thsm.v1.audit.node.n1", { n });
      expect(await codeOf(again(other, said[5], said[3])), `${n}`).to.equal("ERR_JOURNAL");
    }
  });
});
