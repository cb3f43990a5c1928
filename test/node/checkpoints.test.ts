/** @module The record of requests and the checkpoints over it: what survives a crash, and what is refused. */
import { createHash } from "node:crypto";
import { mkdtempSync } from "node:fs";
import { open, readFile, rm, stat, truncate, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import * as fc from "fast-check";
import {
  checkpointDigest,
  isSignedBy,
  leafOfMessage,
  emptyLeaf,
  nodeNoteKey,
  originOf,
  parseCheckpoint,
} from "../../src/streams/checkpoint/checkpoint.js";
import { RequestTree } from "../../src/streams/checkpoint/request-tree.js";
import { parseNote } from "../../src/streams/checkpoint/note.js";
import { IdentityKey } from "../../src/identity/identity-key.js";
import { silentLogger } from "../../src/base/log.js";
import { Checkpoints } from "../../src/node/storage/checkpoints.js";
import { LeafFile, type Leaf } from "../../src/node/storage/leaf-file.js";
import { RequestLog } from "../../src/node/storage/request-log.js";
import { HistoryBuilder } from "../audit/history.js";
import { failure } from "../support/errors.js";
import { eventually } from "../support/eventually.js";

const hashOf = (seq: number, history = ""): string =>
  createHash("sha256").update(`${history}${seq}`).digest("hex");
const noMessage = {
  stream: "THSM_REQ" as const,
  subject: "",
  payload: new Uint8Array(),
  signature: "",
};
const noPlace = { path: "", offset: 0, length: 0 };
const leaf = (seq: number): Leaf => ({ seq, hash: hashOf(seq) });
const unexpected = (error: Error): void => {
  throw error;
};
const rootOf = (hashes: readonly string[]): string => {
  const tree = new RequestTree();
  for (const hash of hashes) tree.append(hash === "" ? emptyLeaf : leafOfMessage(hash));
  return tree.root().toString("hex");
};
const upTo = (size: number): string[] => Array.from({ length: size }, (_, at) => hashOf(at + 1));

let dir: string;
function useDirectory(): void {
  beforeEach(() => (dir = mkdtempSync(join(tmpdir(), "thsm-checkpoints-"))));
  afterEach(() => rm(dir, { recursive: true, force: true }));
}

describe("a node's file of request hashes", () => {
  useDirectory();
  it("reads back entries written in any order, and drops those torn by a crash", async () => {
    const path = join(dir, "requests");
    const file = await LeafFile.open({ path, gatherMs: 1, onFailure: unexpected });
    const written = [5, 1, 2, 9, 3].map(leaf);
    await Promise.all([...written, { seq: 4, hash: "" }].map((one) => file.write(one)));
    await file.close();
    // The last record half, one in the middle with a byte changed.
    await truncate(path, 8 * 64 + 40);
    const bytes = await open(path, "r+");
    await bytes.write(Buffer.of(0xff), 0, 1, 64);
    await bytes.close();
    const again = await LeafFile.open({ path, gatherMs: 1, onFailure: unexpected });
    const found: Leaf[] = [];
    for await (const one of again.since(1)) found.push(one);
    expect(found).to.deep.equal([leaf(1), leaf(3), { seq: 4, hash: "" }, leaf(5)]);
    expect(await again.read(9)).to.equal(undefined);
    expect(await again.read(1000)).to.equal(undefined);
    await again.write(leaf(2));
    expect(await again.read(2)).to.deep.equal(leaf(2));
    await again.close();
    await failure(again.write(leaf(3)), "ERR_ABORTED");
  });
});

describe("a node's Merkle tree of requests", () => {
  useDirectory();
  const openLog = (onNext = (): void => undefined): Promise<RequestLog> =>
    RequestLog.open({
      gatherMs: 1,
      path: join(dir, "requests"),
      tree: new RequestTree(),
      onNext,
      onFailure: unexpected,
    });

  it("matches the stream, even if requests arrive out of order or twice", async () => {
    const orders = fc.shuffledSubarray([1, 2, 3, 4, 5, 6, 7, 8, 9, 10], { minLength: 10 });
    await fc.assert(
      fc.property(orders, orders, async (one, other) => {
        const log = await openLog();
        const all = [...one, ...other].map((seq) => log.take({ ...leaf(seq), storedAt: seq }));
        await Promise.all(all);
        expect(log.tree.root().toString("hex")).to.equal(rootOf(upTo(10)));
        expect(log.missing).to.equal(undefined);
        await log.close();
        const again = await openLog();
        expect(again.tree.root().toString("hex")).to.equal(rootOf(upTo(10)));
        await again.close();
        await rm(join(dir, "requests"));
      }),
      { numRuns: 5 },
    );
  });

  it("stops at a gap, and continues once it is filled, even by a junk entry", async () => {
    const log = await openLog();
    await Promise.all([1, 2, 4, 5].map((seq) => log.take({ ...leaf(seq), storedAt: 0 })));
    expect([log.tree.size, log.missing]).to.deep.equal([2, 3]);
    await log.take({ seq: 3, hash: "", storedAt: 0 });
    const hashes = upTo(5).with(2, "");
    expect(log.tree.root().toString("hex")).to.equal(rootOf(hashes));
    await log.close();
  });

  it("stores no request hash that is millions of entries ahead of the tree, and still accepts the first request", async () => {
    const log = await openLog();
    const later = 3_000_000;
    for (const seq of [later, later + 1, later]) await log.take({ ...leaf(seq), storedAt: 0 });
    expect([log.tree.size, log.missing]).to.deep.equal([0, 1]);
    expect((await stat(join(dir, "requests"))).size).to.equal(0);
    await log.take({ ...leaf(1), storedAt: 0 });
    expect([log.tree.size, log.missing]).to.deep.equal([1, 2]);
    await log.close();
  });

  it("skips 2^32 requests without filling the disk, and reaches the same root if the skip is repeated after a restart", async () => {
    const log = await openLog();
    const skipped = 2 ** 32;
    await log.take({ ...leaf(1), storedAt: 0 });
    await log.skipTo(new RequestTree(skipped));
    await log.take({ ...leaf(skipped + 1), storedAt: 0 });
    await log.close();
    expect((await stat(join(dir, "requests"))).blocks).to.be.below(1024);
    const again = await openLog();
    expect(again.tree.size).to.equal(1);
    await again.skipTo(new RequestTree(skipped));
    expect(again.tree.root()).to.deep.equal(log.tree.root());
    await again.close();
  });

  it("keeps the later request hashes when it is restarted at an earlier position, and refuses a conflicting hash meanwhile", async () => {
    const log = await openLog();
    await Promise.all([1, 2, 3, 4].map((seq) => log.take({ ...leaf(seq), storedAt: 0 })));
    const skipping = log.skipTo(new RequestTree(2));
    await failure(log.take({ seq: 4, hash: hashOf(5), storedAt: 0 }), "ERR_AUDIT_MISMATCH");
    await skipping;
    expect(log.tree.root().toString("hex")).to.equal(rootOf(["", "", hashOf(3), hashOf(4)]));
    await log.close();
  });

  it("detects a different message at a known position: on disk, being written, or after a gap", async () => {
    const log = await openLog();
    const other = (seq: number): Promise<void> =>
      log.take({ seq, hash: hashOf(seq, "other"), storedAt: 0 });
    const writing = log.take({ ...leaf(1), storedAt: 0 });
    await failure(other(1), "ERR_AUDIT_MISMATCH");
    await writing;
    await failure(other(1), "ERR_AUDIT_MISMATCH");
    await log.take({ ...leaf(7), storedAt: 0 });
    await failure(other(7), "ERR_AUDIT_MISMATCH");
    await failure(other(0), "ERR_AUDIT_MISMATCH");
    await log.close();
  });
});

describe("a node's checkpoints", () => {
  useDirectory();
  const { cluster } = new HistoryBuilder();
  const key = new IdentityKey(new Uint8Array(32).fill(3));
  const noteKey = nodeNoteKey(cluster.name, "ada", key.publicKey);
  const minute = 60_000;
  let said: Record<string, unknown>[];
  let now: number;

  async function start(): Promise<Checkpoints> {
    const checkpoints = await Checkpoints.open({
      dataDir: dir,
      node: "ada",
      cluster,
      key,
      intervalMs: minute,
      log: silentLogger,
      gatherMs: 1,
      onFailure: unexpected,
      now: () => now,
    });
    checkpoints.publishVia({
      append: (_stream, _subject, body) => {
        said.push({ ...body });
        const entry = {
          n: 1,
          prev: "",
          time: "",
          message: { ...noMessage, hash: "" },
          place: noPlace,
        };
        return Promise.resolve({ entry, stored: Promise.resolve() });
      },
    });
    return checkpoints;
  }
  const take = (to: Checkpoints, seq: number, ms: number, history = ""): Promise<void> => {
    const [hash, time] = [hashOf(seq, history), new Date(ms).toISOString()];
    return to.take({ seq, message: { ...noMessage, seq, hash, time } });
  };
  const heads = (): object[] =>
    said.map(({ note }) => {
      const read = parseNote(String(note));
      expect(isSignedBy(read, noteKey)).to.equal(true);
      const { size, root } = parseCheckpoint(read.text);
      return { size, root: Buffer.from(root).toString("hex") };
    });
  const sizesSaid = (): unknown[] => said.map(({ size }) => size);
  const signed = (count: number): Promise<true> =>
    eventually(`${count} checkpoints`, () => said.length === count || undefined);

  beforeEach(() => {
    said = [];
    now = 1_000_000 * minute;
  });

  it("are signed once for each interval in which requests were stored, after that interval has ended", async () => {
    const checkpoints = await start();
    const times = [0, 10, 20, 70, 80, 200].map((seconds) => now + seconds * 1000);
    now += 3 * minute;
    for (const [at, time] of times.entries()) await take(checkpoints, at + 1, time);
    await signed(2);
    checkpoints.tick();
    expect(said.length).to.equal(2);
    now += 2 * minute;
    checkpoints.tick();
    checkpoints.tick();
    await signed(3);
    const sizes = [3, 5, 6];
    expect(heads()).to.deep.equal(sizes.map((size) => ({ size, root: rootOf(upTo(size)) })));
    await checkpoints.close();
  });

  it("continue where they were after a crash", async () => {
    const first = await start();
    for (const seq of [1, 2, 3]) await take(first, seq, now + (seq === 3 ? minute : 0));
    await signed(1);
    // Not closed: killed. What was acknowledged is on disk.
    const second = await start();
    await take(second, 3, now + minute);
    await take(second, 4, now + minute);
    now += 5 * minute;
    second.tick();
    await signed(2);
    expect(heads().at(-1)).to.deep.equal({ size: 4, root: rootOf(upTo(4)) });
    expect(second.conflict).to.equal("");
    await first.close();
    await second.close();
  });

  it("are the only digests that the node signs with a checkpoint key, also after a crash, and it signs none once the stream has changed", async () => {
    const digestOf = (size: number, hashes = upTo(size)): string => {
      const root = Buffer.from(rootOf(hashes), "hex");
      return checkpointDigest({ origin: originOf(cluster.name), size, root });
    };
    const first = await start();
    await failure(() => first.requireSigned([digestOf(1)]), "ERR_REFUSED_BY_POLICY");
    for (let seq = 1; seq <= 70; seq++) await take(first, seq, now + seq * minute);
    now += 100 * minute;
    first.tick();
    await eventually("the checkpoint of 70", () => sizesSaid().includes(70) || undefined);
    const second = await start();
    for (const node of [first, second]) {
      node.requireSigned([digestOf(70)]);
      const other = upTo(70).toSpliced(3, 1, hashOf(4, "other"));
      for (const wrong of [digestOf(71), digestOf(70, other), "00".repeat(32)]) {
        await failure(() => node.requireSigned([wrong]), "ERR_REFUSED_BY_POLICY");
        await failure(() => node.requireSigned([digestOf(70), wrong]), "ERR_REFUSED_BY_POLICY");
      }
    }
    await take(second, 2, now, "other");
    await failure(() => second.requireSigned([digestOf(70)]), "ERR_AUDIT_MISMATCH");
    await first.close();
    await second.close();
  });

  it("stop permanently if the stream shows another history, and the node reports the position", async () => {
    const first = await start();
    for (const seq of [1, 2, 3]) await take(first, seq, now);
    await take(first, 2, now, "other");
    expect(first.conflict).to.match(/entry 2 of THSM_REQ has changed/);
    await signed(1);
    expect(said[0]).to.include({ type: "inconsistent", seq: 2 });
    await first.close();
    const second = await start();
    expect(second.conflict).to.match(/entry 2 of THSM_REQ has changed/);
    now += 5 * minute;
    second.tick();
    await second.close();
    expect(said.length).to.equal(1);
  });

  it("are not resumed from a file that was tampered with", async () => {
    const first = await start();
    await take(first, 1, now);
    await take(first, 2, now + minute);
    await signed(1);
    await first.close();
    const path = join(dir, "checkpoints.json");
    const text = await readFile(path, "utf8");
    await writeFile(
      path,
      text.replace(
        /("subtrees":\[".{63})./,
        (_, kept: string) => `${kept}${text.includes(`${kept}0`) ? 1 : 0}`,
      ),
    );
    for (let round = 0; round < 2; round++) {
      const again = await start();
      expect(again.damage).to.include("checkpoints.json was damaged");
      await again.close();
      await writeFile(path, "{}");
    }
  });
});
