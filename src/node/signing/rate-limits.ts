/**
 * @module Enforces each key's rate limit with a token bucket, which starts full and refills evenly. The bucket
 * is kept on disk, so that a restart does not refill it.
 */
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { hasCode, HsmError } from "../../base/errors.js";
import { eraseDrafts, eraseFile, writeSecretFile } from "../../identity/secret-file.js";
import { readStateFile } from "../../identity/state-file.js";
import { IsTime } from "../../streams/wire/fields.js";
import { IsNumber, Min } from "../../base/validation/validators.js";
import type { KeyEntry } from "../keys/key-directory.js";

/**
 * A bucket is debited on disk in this many portions. Larger portions need fewer syncs, but lose more in a
 * crash.
 */
const portions = 20;

/** A bucket in its file format. */
class SavedBucket {
  @IsNumber() @Min(0) readonly left!: number;
  @IsTime() readonly time!: string;
}

interface Bucket {
  readonly limit: number;
  readonly periodMs: number;
  /** Signatures that this process has not reserved yet. */
  left: number;
  /** Signatures that are debited on disk, but not yet used. */
  reserved: number;
  /** When `left` was last refilled, by the monotonic clock. */
  atMs: number;
}

export class RateLimits {
  readonly #directory: string;
  readonly #now: () => number;
  readonly #buckets = new Map<string, Bucket>();
  /** The tail of each key's promise chain, which serializes its `take` calls. */
  readonly #tails = new Map<string, Promise<void>>();
  /** Keys whose file could not be read or written at the last attempt. */
  readonly #failing = new Set<string>();

  private constructor(directory: string, now: () => number) {
    this.#directory = directory;
    this.#now = now;
  }

  /** `now` is the wall clock, which is used only to measure the time between runs of the node. */
  static async open(dataDir: string, now: () => number): Promise<RateLimits> {
    const directory = join(dataDir, "rates");
    await mkdir(directory, { recursive: true, mode: 0o700 });
    await eraseDrafts(directory);
    return new RateLimits(directory, now);
  }

  /**
   * Takes `signatures` from the key's bucket. Does nothing for a key without a limit.
   * @throws HsmError `ERR_RATE_LIMITED`, without taking any, if the bucket has too few
   */
  async take({ record }: KeyEntry, signatures: number): Promise<void> {
    const { key, rateLimit, ratePeriodSeconds } = record.proposal;
    if (rateLimit === undefined || ratePeriodSeconds === undefined) return;
    const before = this.#tails.get(key) ?? Promise.resolve();
    const taken = before.then(() => this.#takeFrom(key, rateLimit, ratePeriodSeconds, signatures));
    // A refusal reaches its own caller, and must not fail the next call.
    const tail = taken.catch(() => undefined);
    this.#tails.set(key, tail);
    await taken.finally(() => this.#tails.get(key) === tail && this.#tails.delete(key));
  }

  /** Why the key's next signature would be refused, as far as is known without reading its file. */
  refusalCause(key: string): "rate-limited" | "rate-file" | undefined {
    if (this.#failing.has(key)) return "rate-file";
    const bucket = this.#buckets.get(key);
    if (bucket === undefined) return undefined;
    // `refill` must not change a bucket while `take` is writing it.
    const now = { ...bucket };
    refill(now);
    return now.left + now.reserved < 1 ? "rate-limited" : undefined;
  }

  /** Removes the bucket of an erased key. */
  async forget(key: string): Promise<void> {
    await this.#tails.get(key);
    this.#tails.delete(key);
    this.#buckets.delete(key);
    this.#failing.delete(key);
    await eraseFile(this.#path(key));
  }

  async #takeFrom(
    key: string,
    limit: number,
    periodSeconds: number,
    signatures: number,
  ): Promise<void> {
    try {
      const bucket = this.#buckets.get(key) ?? (await this.#load(key, limit, periodSeconds));
      this.#buckets.set(key, bucket);
      await this.#take(key, bucket, signatures);
      this.#failing.delete(key);
    } catch (error) {
      if (!hasCode(error, "ERR_RATE_LIMITED")) this.#failing.add(key);
      throw error;
    }
  }

  async #take(key: string, bucket: Bucket, signatures: number): Promise<void> {
    refill(bucket);
    const { limit, periodMs } = bucket;
    const missing = signatures - bucket.reserved;
    if (missing > bucket.left) {
      const waitS = Math.ceil(((missing - bucket.left) * periodMs) / limit / 1000);
      throw new HsmError(
        "ERR_RATE_LIMITED",
        `the key's rate limit of ${limit} signatures per ${periodMs / 1000} s is reached on this node; retry in ${waitS} s`,
      );
    }
    if (missing > 0) {
      const portion = Math.min(bucket.left, Math.max(missing, Math.ceil(limit / portions)));
      const left = bucket.left - portion;
      const text = JSON.stringify({ left, time: new Date(this.#now()).toISOString() });
      await writeSecretFile(this.#path(key), text);
      bucket.left = left;
      bucket.reserved += portion;
    }
    bucket.reserved -= signatures;
  }

  async #load(key: string, limit: number, periodSeconds: number): Promise<Bucket> {
    const bucket = { limit, periodMs: periodSeconds * 1000, left: limit, reserved: 0 };
    const saved = await readStateFile(SavedBucket, this.#path(key));
    // A damaged file must not stop the key. Like a deleted one, it refills the bucket once.
    if (saved === undefined) return { ...bucket, atMs: performance.now() };
    const { left, time } = saved;
    // A clock that was set back adds nothing. One that was set forward fills the bucket at most once.
    const agoMs = Math.max(0, this.#now() - Date.parse(time));
    return { ...bucket, left, atMs: performance.now() - agoMs };
  }

  #path(key: string): string {
    return join(this.#directory, `${key}.json`);
  }
}

function refill(bucket: Bucket): void {
  const { limit, periodMs, left, reserved, atMs } = bucket;
  const nowMs = performance.now();
  bucket.left = Math.min(limit - reserved, left + ((nowMs - atMs) * limit) / periodMs);
  bucket.atMs = nowMs;
}
