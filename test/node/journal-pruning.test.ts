/** @module A node deletes journal files only if the runs that the auditors derive from their archives cover them. */
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { utimes } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { chainsIn } from "../../src/audit/archive/node-chains.js";
import { silentLogger as log } from "../../src/base/log.js";
import { pruneJournal, type PruningOptions } from "../../src/node/storage/journal-pruning.js";
import { journalParts, listSegments } from "../../src/streams/files/journal-segments.js";
import { Journal, verifyJournal } from "../../src/node/storage/journal.js";
import { signMessage, type SignedMessage } from "../../src/streams/wire/envelope.js";
import type { StoredReceipt } from "../../src/streams/topics/receipts.js";
import { dayMs } from "../../src/base/util/durations.js";
import { entryOf, keyOf, rosterCluster } from "../support/rosters.js";

const cluster = rosterCluster({
  auditor: ["aud", "aud2"].map(entryOf),
  roster: { quorum: 3, archiving: ["aud", "aud2"] },
});
const key = keyOf("n1");
const streams = ["THSM_SHARE", "THSM_SHARE", "THSM_AUDIT", "THSM_KEY"] as const;
const subject = "thsm.v1.audit.node.n1";

/** The runs after an auditor has archived these segments. */
async function archive(...segments: SignedMessage[][]): Promise<string[]> {
  let chains: string[] = [];
  for (const messages of segments) {
    async function* entries(stream: string) {
      for (const [seq, one] of messages.entries())
        if (one.stream === stream) yield { seq, message: { ...one, seq, time: "" } };
    }
    chains = await chainsIn({ entries }, cluster, { chains });
  }
  return chains;
}

const rangesOf = (chains: string[]): string[] => chains.map((one) => one.split(" ", 3).join(" "));

describe("a node's clean-up of archived journal files", () => {
  let directory: string;
  let journal: Journal;
  /** Messages 1 to 12, ten days old, two in each file. */
  let all: SignedMessage[];
  const open = (segmentBytes: number): Promise<Journal> =>
    Journal.open({ directory, key, cluster, log, segmentBytes, onFailure: () => undefined });

  beforeEach(async () => {
    directory = mkdtempSync(join(tmpdir(), "thsm-pruning-"));
    journal = await open(400);
    const then = new Date(Date.now() - 10 * dayMs);
    all = [];
    for (const stream of [...streams, ...streams, ...streams])
      all.push((await journal.append(stream, subject, { time: then.toISOString() })).message);
    for (const { path } of await listSegments(directory)) await utimes(path, then, then);
  });
  afterEach(async () => {
    await journal.close();
    rmSync(directory, { recursive: true, force: true });
  });

  const without = (n: number): SignedMessage[] => all.toSpliced(n - 1, 1);

  /** Returns the first message that remains, in any folder. `aud` has everything, and `aud2` has `chains`. */
  async function prune(
    chains: string[] | undefined,
    more: Partial<PruningOptions> = {},
    receiptMs = Date.now(),
  ): Promise<number | undefined> {
    const events: Record<string, object> = {
      aud: { chains: await archive(all), time: new Date().toISOString() },
      aud2: { chains, time: new Date(receiptMs).toISOString() },
    };
    const receipts = { of: (name: string) => ({ event: events[name] }) as StoredReceipt };
    const usual = { node: "n1", cluster, journal, directory, days: 7, published: 12, log };
    await pruneJournal({ ...usual, receipts, ...more });
    return (await layout())[0]?.[0];
  }

  /** The files of each folder that was set aside, and then those of the journal. */
  async function layout(): Promise<number[][]> {
    const parts = await Promise.all((await journalParts(directory)).map(listSegments));
    return parts.map((files) => files.map(({ first }) => first));
  }

  it("leaves a valid journal after each deletion, and keeps the newest two files", async () => {
    for (const [last, first] of [
      [1, 1],
      [3, 3],
      [4, 5],
      [6, 7],
      [12, 9],
    ] as const) {
      expect(await prune(await archive(all.slice(0, last)))).to.equal(first);
      await journal.close();
      journal = await open(400);
      expect([journal.damage, journal.end.n]).to.deep.equal([undefined, 12]);
      expect(await verifyJournal(directory, key, cluster)).to.equal(13 - first);
    }
  });

  it("sets aside a file with a message that NATS lost, and deletes the later files", async () => {
    // As after a crash before the first move.
    mkdirSync(join(directory, "unconfirmed-1-3"));
    await prune(await archive(without(4)));
    await prune(await archive(without(4)));
    expect(await layout()).to.deep.equal([[3], [9, 11]]);
    const parts = await journalParts(directory);
    expect(await Promise.all(parts.map((one) => verifyJournal(one, key, cluster)))).to.deep.equal([
      2, 4,
    ]);
  });

  it("sets aside a file with a future date, and deletes the later ones", async () => {
    const future = new Date(Date.now() + 1800 * dayMs);
    await utimes((await listSegments(directory))[1]!.path, future, future);
    await prune(await archive(all));
    expect(await layout()).to.deep.equal([[3], [9, 11]]);
  });

  it("sets aside the files for each gap in the archive in a separate folder", async () => {
    await prune(await archive(without(6).slice(1)));
    expect(await layout()).to.deep.equal([[1], [5], [9, 11]]);
  });

  it("sets aside the files that precede a missing file", async () => {
    rmSync((await listSegments(directory))[2]!.path);
    await prune(await archive(all));
    expect(await layout()).to.deep.equal([
      [1, 3],
      [9, 11],
    ]);
  });

  it("leaves a file with unarchived messages in place as long as no later file can be deleted", async () => {
    await prune(undefined);
    await prune(await archive(without(1)), { published: 3 });
    await prune(await archive(without(1)), {}, Date.now() - 4 * dayMs);
    expect(await layout()).to.deep.equal([[1, 3, 5, 7, 9, 11]]);
  });

  it("keeps files whose messages one auditor's archive may lack", async () => {
    expect(await prune(undefined)).to.equal(1);
    expect(await prune(await archive(all), { receipts: { of: () => undefined } })).to.equal(1);
    expect(await prune((await archive(all)).map((one) => one.replace("n1", "n2")))).to.equal(1);
    const none = rosterCluster({ roster: { quorum: 3, archiving: [] } });
    expect(await prune(await archive(all), { cluster: none })).to.equal(1);
  });

  it("keeps files if the archive has different messages with the same hash chain numbers", async () => {
    const other: SignedMessage[] = [];
    for (let n = 1; n <= 12; n++) {
      const prev = other.at(-1)?.hash ?? "0".repeat(64);
      other.push(signMessage(key, "THSM_AUDIT", subject, { n, prev }));
    }
    expect(rangesOf(await archive(other))).to.deep.equal(["n1 1 12"]);
    expect(await prune(await archive(other))).to.equal(1);
    expect(await prune(await archive([...other.slice(0, 4), ...all.slice(4)]))).to.equal(1);
    expect(await layout()).to.deep.equal([
      [1, 3],
      [9, 11],
    ]);
  });

  it("keeps unpublished messages", async () => {
    expect(await prune(await archive(all), { published: 5 })).to.equal(5);
  });

  it("keeps a file that is recent by its messages' timestamps or by its modification time", async () => {
    const chains = await archive(all);
    expect(await prune(chains, {}, Date.now() - 4 * dayMs)).to.equal(1);
    await utimes((await listSegments(directory))[1]!.path, new Date(), new Date());
    expect(await prune(chains)).to.equal(3);
  });

  it("merges ranges of archived messages across segments, despite late and repeated messages", async () => {
    const first = without(3).slice(0, 7);
    expect(rangesOf(await archive(first))).to.deep.equal(["n1 1 2", "n1 4 8"]);
    const second = [all[2]!, ...all.slice(5), ...all.slice(8)];
    expect(await archive(first, second)).to.deep.equal(await archive(all));
    expect(rangesOf(await archive(all))).to.deep.equal(["n1 1 12"]);
  });

  it("does not count a forged or malformed message as archived", async () => {
    const next = { n: 13, prev: all.at(-1)!.hash };
    const sign = (body: object, signer = key): SignedMessage =>
      signMessage(signer, "THSM_KEY", subject, body);
    const bad = [
      { ...sign(next), signature: all[0]!.signature },
      sign(next, keyOf("alice")),
      ...[-1, 1.5, 1e21, "13"].map((n) => sign({ ...next, n })),
      ...["x", [next.prev]].map((prev) => sign({ ...next, prev })),
    ];
    expect(await archive(all, bad)).to.deep.equal(await archive(all));
  });
});
