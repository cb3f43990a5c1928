import { mkdtemp, readFile, rm, truncate, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { expect } from "chai";
import { exportedHistory } from "../../src/audit/history/ndjson.js";
import { formatEntry, parseEntry } from "../../src/streams/files/entry-line.js";
import { checkedExport, readManifest, writeHistory } from "../../src/audit/history/export.js";
import { HsmError } from "../../src/base/errors.js";
import { failure } from "../support/errors.js";
import { auditedSource, memoryHistory } from "./audited.js";
import { honestHistory } from "./history.js";
import { keptStreams } from "../../src/streams/wire/subjects.js";

describe("an audit log exported as NDJSON", () => {
  const history = honestHistory();
  const source = memoryHistory(history.streams);
  let directory: string;

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), "thsm-audit-"));
  });

  afterEach(async () => {
    await rm(directory, { recursive: true, force: true });
  });

  it("gives the same audit result as its source", async () => {
    await writeHistory(source, directory);
    const { findings, summary } = await auditedSource(exportedHistory(directory), history.cluster);
    expect(findings).to.deep.equal([]);
    expect(summary.signaturesRecombined).to.equal(8);
  });

  it("has the same bytes when it is exported again", async () => {
    await writeHistory(source, directory);
    const again = join(directory, "again");
    await writeHistory(exportedHistory(directory), again);
    for (const name of ["bounds.json", ...keptStreams.map((stream) => `${stream}.ndjson`)]) {
      expect(await readFile(join(again, name))).to.deep.equal(
        await readFile(join(directory, name)),
      );
    }
  });

  it("is recognised as truncated if its end was cut off", async () => {
    await writeHistory(source, directory);
    const file = join(directory, "THSM_AUDIT.ndjson");
    const lines = (await readFile(file, "utf8")).trimEnd().split("\n");
    await writeFile(file, `${lines.slice(0, -1).join("\n")}\n`);
    const { codes } = await auditedSource(exportedHistory(directory), history.cluster);
    expect(codes).to.deep.equal(["AUDIT_SEQUENCE_GAP"]);
  });

  it("is reported as damaged if a server timestamp, which no member signs, is changed in its files", async () => {
    for (const [damaged, whole] of [
      ['"time":"2027-', '"time":"2026-'],
      ['"time":"202x-', '"time":"2026-'],
    ] as const) {
      const copy = join(directory, damaged.replaceAll(/\W/g, ""));
      await writeHistory(source, copy);
      const clean = await auditedSource(checkedExport(copy), history.cluster);
      expect(clean.findings).to.deep.equal([]);
      const file = join(copy, "THSM_SHARE.ndjson");
      await writeFile(file, (await readFile(file, "utf8")).replace(whole, damaged));
      const { codes, findings } = await auditedSource(checkedExport(copy), history.cluster);
      expect(codes).to.include("AUDIT_EXPORT_DAMAGED");
      expect(findings.map(({ text }) => text).join()).to.include(file);
    }
  });

  it("has one line per entry, whatever the entry contains", () => {
    const [stored] = history.streams.THSM_REQ;
    if (stored === undefined) throw new RangeError("no request");
    const { seq, time, subject, signature } = stored;
    const payload = "a\u2028b\u2029c\r\nd";
    const entry = parseEntry(
      "THSM_REQ",
      JSON.stringify({ seq, time, subject, payload, signature }),
    );
    const line = formatEntry(entry);
    expect(line).not.to.match(/[\u2028\u2029\r]|\n./);
    expect(parseEntry("THSM_REQ", line)).to.deep.equal(entry);
  });

  it("keeps payloads that are not UTF-8, and entries that are no message", () => {
    const [stored] = history.streams.THSM_REQ;
    if (stored === undefined) throw new RangeError("no request");
    const { seq, time, subject, signature } = stored;
    const line = `${JSON.stringify({ seq, time, subject, payloadBase64url: "gP8", signature })}\n`;
    expect(formatEntry(parseEntry("THSM_REQ", line))).to.equal(line);
    const junk = '{"seq":7,"junk":"no signature"}\n';
    expect(formatEntry(parseEntry("THSM_REQ", junk))).to.equal(junk);
  });

  it("is refused if a line is too long, so that a small compressed file cannot exhaust memory", async () => {
    await writeHistory(source, directory);
    await rm(join(directory, "THSM_REQ.ndjson"));
    // As many bytes as no string can have.
    await writeFile(join(directory, "THSM_REQ.ndjson.gz"), endlessLine(600));
    const reading = auditedSource(exportedHistory(directory), history.cluster);
    const error: unknown = await reading.catch((cause: unknown) => cause);
    expect(error).to.be.instanceOf(HsmError);
    expect(error).to.have.property("message").that.includes("a line is longer than");
  });

  it("is refused with the number of the line that a full disk has cut", async () => {
    await writeHistory(source, directory);
    const file = join(directory, "THSM_REQ.ndjson");
    const lines = (await readFile(file, "utf8")).split("\n");
    await writeFile(file, `${lines.slice(0, 2).join("\n")}\n${lines[2]?.slice(0, 99)}`);
    const reading = auditedSource(exportedHistory(directory), history.cluster);
    const { message } = await failure(reading, "ERR_INVALID_ARGUMENT");
    expect(message).to.equal(
      `cannot read ${file}: line 3 is not JSON: the file may be truncated or damaged`,
    );
  });

  it("is refused if its metadata files are oversized", async () => {
    await writeHistory(source, directory);
    for (const name of ["bounds.json", "manifest.json"]) {
      await truncate(join(directory, name), 2 ** 30);
    }
    const reads = [() => exportedHistory(directory).bounds(), () => readManifest(directory)];
    for (const reading of reads) {
      const { message } = await failure(reading, "ERR_INVALID_ARGUMENT");
      expect(message).to.include("is longer than");
    }
  });

  it("gives an error, and no audit result, if it cannot be read", async () => {
    const cluster = history.cluster;
    const attempts = [
      async () => await auditedSource(exportedHistory(directory), cluster),
      async () => {
        await writeHistory(source, directory);
        await writeFile(join(directory, "THSM_REQ.ndjson"), "{}\n");
        await auditedSource(exportedHistory(directory), cluster);
      },
      async () => {
        await rm(join(directory, "THSM_REQ.ndjson"));
        await auditedSource(exportedHistory(directory), cluster);
      },
    ];
    for (const attempt of attempts) {
      const error: unknown = await attempt().catch((cause: unknown) => cause);
      expect(error).to.be.instanceOf(HsmError);
      expect(error).to.include({ code: "ERR_INVALID_ARGUMENT" });
    }
  });
});

/** Packed by pieces of one MiB each: gzip files one behind the other are one. */
function endlessLine(mebibytes: number): Buffer {
  const piece = gzipSync(Buffer.alloc(2 ** 20, "x"));
  return Buffer.concat(Array.from({ length: mebibytes }, () => piece));
}
