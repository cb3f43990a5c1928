/** @module An auditor's archive of a built history, written and audited without a server. Its receipts have no checkpoint. */
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { stringify } from "smol-toml";
import type { Archiver } from "../../src/audit/archive/append.js";
import { Archive } from "../../src/audit/archive/archive.js";
import { auditArchive, type ArchiveAudit } from "../../src/audit/archive/archive-audit.js";
import { boundsDigest, segmentName, writeReceipt } from "../../src/audit/archive/segment.js";
import { byStream, type HistorySource } from "../../src/audit/history/sources.js";
import { manifestDigest, writeHistory, type VerifyOptions } from "../../src/audit/index.js";
import { signClusterEvent } from "../../src/streams/wire/cluster-events.js";
import { chainStart, type SignedMessage } from "../../src/streams/wire/envelope.js";
import { keptStreams } from "../../src/streams/wire/subjects.js";
import type { HistoryBuilder } from "./history.js";

const auditor = "eva";

export class ArchivedHistory {
  readonly directory: string;
  readonly configFile: string;
  readonly #history: HistoryBuilder;
  #ends = byStream(() => 0);
  #segments = 0;
  #previous = chainStart;

  private constructor(history: HistoryBuilder, dir: string) {
    this.#history = history;
    this.directory = join(dir, "archive");
    this.configFile = join(dir, "auditor.toml");
  }

  static async create(history: HistoryBuilder, dir: string): Promise<ArchivedHistory> {
    await mkdir(dir, { recursive: true });
    await writeFile(join(dir, "cluster.toml"), stringify(history.clusterFile()));
    const config = { version: 1, name: auditor, cluster: "cluster.toml", loginFile: "none" };
    await writeFile(join(dir, "auditor.toml"), stringify(config));
    return new ArchivedHistory(history, dir);
  }

  /** The flags with which a command reads it. */
  get flags(): string[] {
    return ["--as", this.configFile, "--offline", this.directory];
  }

  path(segment: number, file = ""): string {
    return join(this.directory, segmentName(segment), file);
  }

  /** Writes the source's new entries as a segment, and returns its receipt. */
  async append(source: HistorySource, diverged = false): Promise<SignedMessage> {
    const ends = await source.bounds();
    const bounds = byStream((one) => ({ ...ends[one], first: diverged ? 1 : this.#ends[one] + 1 }));
    this.#ends = byStream((one) => bounds[one].last);
    const directory = this.path(++this.#segments);
    const part: HistorySource = {
      bounds: () => Promise.resolve(bounds),
      entries: (stream) => source.entries(stream, bounds[stream].first),
    };
    await writeHistory(part, directory, { compress: true });
    const receipt = signClusterEvent(this.#history.identity(auditor), {
      type: "archived",
      auditor,
      segment: this.#segments,
      previous: this.#previous,
      roster: chainStart,
      manifest: await manifestDigest(directory),
      bounds: await boundsDigest(directory),
      streams: keptStreams.map((one) => `${one} 1 ${bounds[one].last} ${chainStart}`),
      diverged,
      checkpoint: "",
      subtrees: [],
    });
    this.#previous = receipt.hash;
    await writeReceipt(directory, receipt);
    return receipt;
  }

  /** The regular audit, which is a daily one if it follows a clean one. */
  async audit(options: VerifyOptions = {}): Promise<ArchiveAudit> {
    const { cluster } = this.#history;
    const archive = await Archive.open({ directory: this.directory, cluster, auditor });
    const archiver = { archive, cluster, auditor, key: this.#history.identity(auditor) };
    return await auditArchive(
      archiver as Archiver,
      this.configFile,
      new Date().toISOString(),
      options,
    );
  }
}
