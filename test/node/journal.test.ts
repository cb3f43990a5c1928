import { mkdtempSync, rmSync } from "node:fs";
import { appendFile, cp, mkdir, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import type { HsmError } from "../../src/base/errors.js";
import { silentLogger } from "../../src/base/log.js";
import {
  allOf,
  Journal,
  verifyJournal,
  type JournalQuery,
} from "../../src/node/storage/journal.js";
import type { JournalEntry } from "../../src/streams/files/journal-segments.js";
import { verifyMessage } from "../../src/streams/wire/envelope.js";
import { streamNames } from "../../src/streams/wire/subjects.js";
import { codeOf } from "../support/errors.js";
import { eventually } from "../support/eventually.js";
import { memoryCluster } from "./memory-cluster.js";

const { cluster, keys } = memoryCluster();
const subject = "thsm.v1.audit.node.n1";

function speak(journal: Journal, text: string): Promise<JournalEntry> {
  const body = { text, time: new Date().toISOString() };
  return journal.append(streamNames.audit, subject, body);
}

describe("a node's journal", () => {
  let directory: string;
  beforeEach(() => (directory = mkdtempSync(join(tmpdir(), "thsm-journal-"))));
  afterEach(() => rmSync(directory, { recursive: true, force: true }));

  const open = async (
    segmentBytes = 16 << 20,
    from = 1,
    onFailure: (error: HsmError) => void = () => undefined,
    path = directory,
  ): Promise<{ journal: Journal; recent: JournalEntry[] }> => {
    const log = silentLogger;
    const options = { directory: path, key: keys.n1, cluster, log, segmentBytes, onFailure };
    const journal = await Journal.open(options);
    try {
      return { journal, recent: await allOf(journal, { from: () => from }) };
    } catch (error) {
      await journal.close();
      throw error;
    }
  };
  const write = async (count: number, segmentBytes?: number): Promise<JournalEntry[]> => {
    const { journal } = await open(segmentBytes);
    const entries = [];
    for (let i = 0; i < count; i++) entries.push(await speak(journal, `message ${i}`));
    await journal.close();
    return entries;
  };
  /** What a start reports. It must not fail. */
  const damageAt = async (...args: Parameters<typeof open>): Promise<string | undefined> => {
    const { journal } = await open(...args);
    await journal.close();
    return journal.damage;
  };
  const segments = async (): Promise<string[]> =>
    (await readdir(directory)).toSorted().map((name) => join(directory, name));
  it("hash-chains and signs each message, and writes the message to disk before the call completes", async () => {
    const { journal } = await open();
    const entries = await Promise.all(
      Array.from({ length: 100 }, (_, i) => speak(journal, `message ${i}`)),
    );
    const [path = ""] = await segments();
    expect((await readFile(path, "utf8")).split("\n")).to.have.length(101);
    await journal.close();
    for (const [i, { n, prev, message }] of entries.entries()) {
      expect(n).to.equal(i + 1);
      expect(prev).to.equal(entries[i - 1]?.message.hash ?? "0".repeat(64));
      expect(verifyMessage(cluster, message).name).to.equal("n1");
    }
    expect(await verifyJournal(directory, keys.n1, cluster)).to.equal(100);
  });

  it("continues after its last message when it is reopened, however many files it has", async () => {
    const before = await write(20, 1000);
    expect(await segments()).to.have.length.greaterThan(3);
    const { journal, recent } = await open(1000);
    expect(recent.map(({ message }) => message.hash)).to.deep.equal(
      before.map(({ message }) => message.hash),
    );
    const next = await speak(journal, "next");
    expect(next).to.include({ n: 21, prev: before.at(-1)?.message.hash });
    await journal.close();
    expect(await verifyJournal(directory, keys.n1, cluster)).to.equal(21);
  });

  it("reads back only as far as requested", async () => {
    await write(20, 1000);
    // An old file may be damaged: a start does not read it, a check does.
    const [oldest = ""] = await segments();
    await writeFile(oldest, (await readFile(oldest, "utf8")).replace("message 0", "message X"));
    const { journal, recent } = await open(1000, 16);
    expect(recent.map(({ n }) => n)).to.deep.equal([16, 17, 18, 19, 20]);
    await journal.close();
    expect(await codeOf(verifyJournal(directory, keys.n1, cluster))).to.equal("ERR_JOURNAL");
  });

  /** Some 3 MiB in one file; every 2,000th message is on THSM_KEY. */
  const writeLong = async (): Promise<string> => {
    const { journal } = await open();
    await Promise.all(
      Array.from({ length: 8000 }, (_, i) => {
        const body = { text: `message ${i + 1}.`, time: new Date(i * 1000).toISOString() };
        return journal.append(i % 2000 === 0 ? streamNames.keys : streamNames.audit, subject, body);
      }),
    );
    await journal.close();
    return (await segments())[0] ?? "";
  };

  it("reads only the relevant parts of a long file", async () => {
    const path = await writeLong();
    await writeFile(path, (await readFile(path, "utf8")).replace("message 3000.", "message 3OOO."));
    const { journal, recent } = await open(undefined, 7999);
    const numbers = async (wanted: JournalQuery) =>
      (await allOf(journal, wanted)).map(({ n }) => n);
    const from = (stream: string) => (stream === streamNames.keys ? 2 : Infinity);
    expect(recent.map(({ n }) => n)).to.deep.equal([7999, 8000]);
    expect(await numbers({ from, also: [0, 7, 5000] })).to.deep.equal([7, 2001, 4001, 5000, 6001]);
    const since = new Date(4000_000).toISOString();
    expect(await numbers({ from, also: [7], since })).to.deep.equal([4001, 6001]);
    expect(journal.damage).to.equal(undefined);
    expect(await numbers({ from, also: [3000] })).to.deep.equal([4001, 6001]);
    expect(journal.damage).to.include("the hash chain is broken");
    await journal.close();
    expect(await codeOf(verifyJournal(directory, keys.n1, cluster))).to.equal("ERR_JOURNAL");
  });

  it("finds recent entries despite entries written while the clock was set back", async () => {
    const { journal } = await open();
    const [old, since] = [new Date(0).toISOString(), new Date().toISOString()];
    await Promise.all(
      Array.from({ length: 3000 }, (_, i) =>
        journal.append(streamNames.audit, subject, { time: i === 5 ? since : old }),
      ),
    );
    expect((await allOf(journal, { from: () => 1, since })).map(({ n }) => n)).to.deep.equal([6]);
    await journal.close();
  });

  it("reports the offset of each line in a long file, and detects any removed line", async () => {
    const path = await writeLong();
    const { journal } = await open();
    const all = await allOf(journal, { from: () => 1 });
    await journal.close();
    const whole = await readFile(path, "latin1");
    const lines = all.map(({ place }) => whole.slice(place.offset, place.offset + place.length));
    expect(`${lines.join("\n")}\n`).to.equal(whole);
    // Around the place where the newest piece that is read begins.
    const seam = all.findIndex(({ place }) => place.offset > whole.length - (32 << 10));
    for (let gone = seam - 2; gone <= seam + 2; gone++) {
      await writeFile(path, `${lines.toSpliced(gone, 1).join("\n")}\n`);
      expect(await damageAt(), `line ${gone}`).to.include(directory);
    }
  });

  it("reads lines that are longer than its read buffer", async () => {
    const { journal } = await open();
    for (const length of [700_000, 5, 300_000, 300_000]) await speak(journal, "x".repeat(length));
    await journal.close();
    expect(await verifyJournal(directory, keys.n1, cluster)).to.equal(4);
  });

  it("can be read completely while it rolls over to new files", async () => {
    const { journal } = await open(1000);
    for (let i = 1; i <= 40; i++) {
      const reading = allOf(journal, { from: () => 1 });
      await speak(journal, "x".repeat(i * 37));
      expect(await reading).to.have.length(i - 1);
    }
    await journal.close();
  });

  it("cuts off a last line that a crash has torn at any byte", async () => {
    const entries = await write(3);
    const [path = ""] = await segments();
    const whole = await readFile(path);
    const lastLine = whole.lastIndexOf(10, -2) + 1;
    for (let length = lastLine; length < whole.length; length++) {
      await writeFile(path, whole.subarray(0, length));
      const { journal, recent } = await open();
      expect(recent.map(({ n }) => n)).to.deep.equal([1, 2]);
      const next = await speak(journal, "next");
      expect(next).to.include({ n: 3, prev: entries[1]?.message.hash });
      await journal.close();
      expect(await verifyJournal(directory, keys.n1, cluster)).to.equal(3);
    }
  }).timeout(120_000);

  it("keeps its earlier messages and continues after a crash, whichever disk sector of the last write still holds only padding", async () => {
    // Killed while it writes: the filler stays.
    const { journal } = await open();
    for (let i = 0; i < 20; i++) await speak(journal, `message ${i}`);
    const [path = ""] = await segments();
    await eventually("filler", async () => (await readFile(path)).length > 200_000 || undefined);
    const { length: end } = (await readFile(path, "utf8")).trimEnd();
    const late = Array.from({ length: 8 }, (_, i) => speak(journal, `late ${i}`));
    const last = (await Promise.all(late)).at(-1);
    expect((await allOf(journal, { from: () => 1 })).at(-1)?.message.hash).to.equal(
      last?.message.hash,
    );
    const whole = await readFile(path);
    expect(whole.length).to.be.greaterThan(200_000);
    expect(await verifyJournal(directory, keys.n1, cluster)).to.equal(28);
    await journal.close();
    expect((await readFile(path, "utf8")).split("\n")).to.have.length(29);

    const sectors = Math.ceil(whole.toString().trimEnd().length / 512);
    for (let lost = Math.floor(end / 512); lost < sectors; lost++) {
      const torn = Buffer.from(whole);
      torn.fill(" ", Math.max(end + 1, lost * 512), (lost + 1) * 512);
      await writeFile(path, torn);
      const kept = await verifyJournal(directory, keys.n1, cluster);
      expect(kept, `sector ${lost}`).to.be.within(20, 27);
      const again = await open();
      expect(again.recent).to.have.length(kept);
      expect((await speak(again.journal, "next")).n).to.equal(kept + 1);
      await again.journal.close();
      expect(await verifyJournal(directory, keys.n1, cluster)).to.equal(kept + 1);
    }
  }).timeout(120_000);

  it("continues after a crash between making a file and its first line", async () => {
    await write(2, 1);
    await writeFile(join(directory, "000000000000003.ndjson"), "");
    const { journal } = await open(1);
    expect((await speak(journal, "next")).n).to.equal(3);
    await journal.close();
    expect(await verifyJournal(directory, keys.n1, cluster)).to.equal(3);
  });

  it("reports a change of any byte of a line that was finished", async () => {
    await write(3);
    const [path = ""] = await segments();
    const whole = await readFile(path);
    const end = whole.length - 1;
    for (let at = 0; at < end; at++) {
      const damaged = Buffer.from(whole);
      damaged[at] = (damaged[at] ?? 0) ^ 1;
      await writeFile(path, damaged);
      expect(await damageAt(), `byte ${at}`).to.include(directory);
    }
  }).timeout(120_000);

  it("continues its chain after its oldest files were deleted", async () => {
    const before = await write(5, 1);
    for (const path of (await segments()).slice(0, -1)) await rm(path);
    const { journal, recent } = await open(1);
    expect(recent.map(({ n }) => n)).to.deep.equal([5]);
    expect(await speak(journal, "next")).to.include({ n: 6, prev: before[4]?.message.hash });
    await journal.close();
    expect(await verifyJournal(directory, keys.n1, cluster)).to.equal(2);
  });

  it("is reported as damaged if its only file is empty and does not start at message 1", async () => {
    await writeFile(join(directory, "000000000000003.ndjson"), "");
    expect(await damageAt()).to.include(directory);
  });

  it("reports that a file or a line is missing", async () => {
    await write(20, 1000);
    const paths = await segments();
    for (const at of [1, paths.length - 2]) {
      const copy = `${directory}/copy${at}`;
      await mkdir(copy);
      for (const [i, path] of paths.entries()) {
        if (i !== at) await cp(path, join(copy, path.slice(directory.length)));
      }
      expect(await damageAt(1000, 1, undefined, copy)).to.include(copy);
    }
    const newest = paths.at(-1) ?? "";
    const lines = (await readFile(newest, "utf8")).split("\n");
    await writeFile(newest, lines.slice(1).join("\n"));
    expect(await damageAt(1000)).to.include(directory);
  });

  it("is reported as damaged if an empty last file's name skips a message number", async () => {
    await write(2, 1);
    await writeFile(join(directory, "000000000000004.ndjson"), "");
    expect(await damageAt()).to.include(directory);
  });

  it("can continue its hash chain from a message that is not in its files, and keeps the old files", async () => {
    await write(3, 1);
    const { journal } = await open();
    await journal.restartAt({ n: 7, hash: "a".repeat(64) });
    expect(await speak(journal, "next")).to.include({ n: 8, prev: "a".repeat(64) });
    await journal.close();
    expect(await verifyJournal(directory, keys.n1, cluster)).to.equal(1);
    expect(await verifyJournal((await segments())[1]!, keys.n1, cluster)).to.equal(3);
  });

  it("refuses another identity's journal", async () => {
    await write(1);
    const options = { directory, cluster, log: silentLogger, onFailure: () => undefined };
    const opening = Journal.open({ ...options, key: keys.n2 });
    expect(await codeOf(opening)).to.equal("ERR_JOURNAL");
  });

  it("reports lines that this node did not write", async () => {
    await write(1);
    const [path = ""] = await segments();
    await appendFile(path, "{}\n");
    expect(await damageAt()).to.include(directory);
  });

  it("refuses further messages after a disk failure, and reports it once", async () => {
    const failures: string[] = [];
    const { journal } = await open(1, undefined, ({ code }) => failures.push(code));
    await speak(journal, "good");
    await rm(directory, { recursive: true });
    const results = await Promise.allSettled([speak(journal, "a"), speak(journal, "b")]);
    expect(results.map(({ status }) => status)).to.deep.equal(["rejected", "rejected"]);
    expect(await codeOf(speak(journal, "c"))).to.equal("ERR_JOURNAL");
    expect(failures).to.deep.equal(["ERR_JOURNAL"]);
  });
});
