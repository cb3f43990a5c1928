/**
 * @module Exchanges files with the custodians: writes a request to a directory, and polls it for their
 * answers. People carry the files, so custodians need no access to NATS.
 */
import { readdir, stat } from "node:fs/promises";
import { join, resolve } from "node:path";
import type { OpenedBackup } from "../../keys/custodians/saved-keys.js";
import { listCustodians } from "../../keys/custodians/backup.js";
import {
  readAnswer,
  type ReleasedPart,
  type RestoreAnswer,
} from "../../keys/custodians/restore-request.js";
import { isSavedFile, readSavedFile } from "../../keys/custodians/saved-file.js";
import { describeError, hasCode, HsmError, wrapError } from "../../base/errors.js";
import { requestFingerprint } from "../../identity/approvals.js";
import { writeFileDurably } from "../../identity/secret-file.js";
import { custodianSetText } from "../../identity/custodian.js";
import { groupKeys, keysText, listText } from "../../base/util/key-groups.js";
import type { RedealProgress, RestoreOptions } from "../api.js";
import type { Bus } from "../bus.js";
import { inLanes } from "../changes/bulk.js";
import { sleepOrThrow } from "../changes/waiting.js";
import type { Redealers } from "../dealer/redealer.js";
import { mkdir, removePublicFile } from "../../base/process/files.js";

/** The request for one key. */
interface CustodianRequest {
  /** The key's name in its dealer process. */
  readonly key: string;
  readonly hash: string;
  readonly backup: OpenedBackup;
}

export type ExchangeOptions = Pick<
  RestoreOptions,
  "exchange" | "onRequest" | "onRemark" | "isRehearsal"
> & {
  /** A custodian's answer has been read. Its parts are not verified yet. */
  readonly onArrival?: (custodian: string) => void;
  /** `nodes` are the custodians who have answered, and `open` the others. */
  readonly onAnswer: (
    request: CustodianRequest,
    progress: Pick<RedealProgress, "nodes" | "total" | "open">,
  ) => void;
};

type GivenPart = Pick<RestoreAnswer, "custodian" | "key"> & { readonly part: ReleasedPart };

/** A backup part that has been verified. */
interface VerifiedPart {
  readonly request: CustodianRequest;
  /** The custodian's name, public keys, and signature. */
  readonly name: string;
  readonly custodian: string;
  readonly signature: string;
  /** This part and the earlier ones open the backup. */
  readonly isEnough: boolean;
}

export const exchangePollMs = 500;

export class Exchange {
  readonly #options: ExchangeOptions;
  readonly #directory: string;
  readonly #dealers: Redealers;
  readonly #asked = new Map<string, CustodianRequest>();
  /** The path, size and time of each file that was read. A file that was still being copied is read again. */
  readonly #seen = new Set<string>();
  /** By request hash: the parts that are still encrypted. No process decrypts one before its request is due. */
  readonly #given = new Map<string, GivenPart[]>();
  /** The verified parts, as `request custodian`. */
  readonly #verified = new Set<string>();
  /** Verified parts that do not count yet. */
  readonly #unrecorded = new Set<VerifiedPart>();
  /** Request hash → the names of the custodians whose parts count. */
  readonly #answered = new Map<string, string[]>();
  /** The requests that wait for no further answer. */
  readonly #complete = new Set<string>();
  readonly #remarks = new Set<string>();
  #requestFile: string | undefined;
  #isUnreadable = false;

  constructor(options: ExchangeOptions, dealers: Redealers) {
    this.#options = options;
    this.#directory = resolve(options.exchange);
    this.#dealers = dealers;
  }

  /** @throws HsmError `ERR_INVALID_ARGUMENT` when the request cannot be written */
  async ask(
    kind: "restore" | "export",
    requests: readonly CustodianRequest[],
    request: string,
  ): Promise<void> {
    for (const one of requests) this.#asked.set(one.hash, one);
    const fingerprint = requestFingerprint(requests.map(({ hash }) => hash));
    const file = join(this.#directory, `${kind}-${fingerprint.slice(0, 4)}.request`);
    const content = Buffer.from(request, "utf8");
    try {
      await mkdir(this.#directory, { recursive: true });
      await writeFileDurably(file, content, 0o644);
    } catch (cause) {
      throw wrapError("ERR_INVALID_ARGUMENT", `cannot write the request ${file}`, cause);
    }
    this.#requestFile = file;
    this.#options.onRequest?.({ file, content, fingerprint });
  }

  /** Reads new answers, and verifies their parts for the `due` requests. A part counts once `record` has returned true for it. */
  async collect(
    signal: AbortSignal,
    due: readonly string[] = [...this.#asked.keys()],
    record?: (part: VerifiedPart) => Promise<boolean>,
  ): Promise<void> {
    if (!this.#dealers.areAlive) {
      const text =
        "the dealer process has exited, so the custodians' answers can no longer be decrypted: start the command again";
      throw new HsmError("ERR_KEY_ABANDONED", text);
    }
    for (const name of await this.#list()) {
      const path = join(this.#directory, name);
      const answer = (await isSavedFile(path, "answer")) ? await this.#read(path) : undefined;
      if (answer !== undefined) this.#sort(answer);
    }
    const verify = async (hash: string): Promise<void> => {
      for (const given of this.#given.get(hash) ?? []) await this.#verify(given, signal);
      this.#given.delete(hash);
    };
    const count = async (part: VerifiedPart): Promise<void> => {
      if (record === undefined || (await record(part))) this.#count(part);
      this.#unrecorded.delete(part);
    };
    await inLanes(due, (hash) => this.#asked.get(hash)?.key ?? hash, verify);
    await inLanes([...this.#unrecorded], ({ request }) => request.key, count).catch(
      (error: unknown) => {
        // Keep the parts and retry later, so that the custodians need not answer again.
        if (!hasCode(error, "ERR_BROKER_UNREACHABLE")) throw error;
      },
    );
  }

  /**
   * Passes the keys to `finish` as their answers become complete, so that a backup for other custodians holds back no
   * other key. `obstacle` says why they must wait. Returns the results in order, with those of `fail` for the rest.
   * @throws HsmError `ERR_DEADLINE` if no key was finished in time; `ERR_ABORTED`
   */
  async finishAll<T extends CustodianRequest, R>(
    requests: readonly T[],
    steps: {
      readonly obstacle?: () => string | undefined;
      readonly finish: (request: T) => Promise<R>;
      readonly fail: (request: T, reason: string) => R;
    },
    timeoutMs: number,
    signal: AbortSignal,
  ): Promise<R[]> {
    const results = new Map<T, R>();
    const endsMs = performance.now() + timeoutMs;
    let [open, reason] = [requests, ""];
    for (;;) {
      await this.collect(signal);
      const due = open.filter(({ hash }) => this.isComplete(hash));
      const obstacle = due.length === 0 ? undefined : steps.obstacle?.();
      reason = obstacle ?? "not enough custodians answered in time";
      if (due.length > 0 && obstacle === undefined) {
        const finish = async (one: T): Promise<unknown> =>
          results.set(one, await steps.finish(one));
        await inLanes(due, ({ key }) => key, finish);
        this.#dealers.forget();
        open = open.filter((one) => !results.has(one));
        this.#nameAwaited(open);
      }
      if (open.length === 0 || performance.now() >= endsMs) break;
      try {
        await sleepOrThrow(exchangePollMs, signal);
      } catch (error) {
        // The caller must learn which keys are finished.
        if (results.size === 0) throw error;
        reason = "the wait for its custodians was cancelled";
        break;
      }
    }
    if (results.size === 0) throw new HsmError("ERR_DEADLINE", reason);
    return requests.map((one) => results.get(one) ?? steps.fail(one, reason));
  }

  #nameAwaited(open: readonly CustodianRequest[]): void {
    const sets = groupKeys(open, ({ backup: { file } }) =>
      custodianSetText({ custodians: listCustodians(file), opening: file.opening }),
    );
    for (const [set, keys] of sets) {
      const labels = listText(keys.map(({ backup }) => backup.file.label));
      this.#options.onRemark?.(
        `still waiting for ${set} to answer for ${labels}. To do without those keys, press Ctrl-C`,
      );
    }
  }

  isComplete(hash: string): boolean {
    return this.#complete.has(hash);
  }

  /** The request is complete, or may be once its parts are verified and recorded. */
  isAnswered(hash: string, needed: number): boolean {
    return (
      this.isComplete(hash) ||
      [...this.#unrecorded].some(({ request, isEnough }) => isEnough && request.hash === hash) ||
      new Set(this.#given.get(hash)?.map(({ key }) => key)).size >= needed
    );
  }

  answersTo(hash: string): number {
    return this.#answered.get(hash)?.length ?? 0;
  }

  /** Names the nodes to start before the parts are used, and tells the user once. Undefined if enough nodes are up. */
  missingNodes(
    { health }: Bus,
    nodes: readonly string[],
    minimum: number = nodes.length,
  ): string | undefined {
    const down = nodes.filter((node) => !health.isAlive(node));
    if (nodes.length - down.length >= minimum) return undefined;
    const text = `waiting for ${down.join(", ")}: start the nodes that are down`;
    if (!this.#remarks.has(text)) this.#options.onRemark?.(text);
    this.#remarks.add(text);
    return text;
  }

  /** Removes the request, so that no custodian answers it in vain. */
  async close(): Promise<void> {
    const unrecorded = [...this.#asked.values()]
      .filter(({ hash }) => this.#given.has(hash) && !this.#answered.has(hash))
      .map(({ backup: { file } }) => ({ keyId: file.key, label: file.label }));
    // Each key of a restore may be exposed to a client that has never held it, so that list is not cut.
    const names =
      this.#options.isRehearsal === true && unrecorded.length > 1
        ? [keysText(unrecorded)]
        : unrecorded.map(({ label, keyId }) => `key ${label} (${keyId})`);
    for (const name of names) {
      this.#options.onRemark?.(
        `custodians have answered for ${name}, but thsm key list will not show that exposure`,
      );
    }
    if (this.#requestFile !== undefined) await removePublicFile(this.#requestFile);
  }

  #count({ request, name, isEnough }: VerifiedPart): void {
    const { hash, backup } = request;
    const { custodians, opening: total } = backup.file;
    const nodes = [...(this.#answered.get(hash) ?? []), name];
    this.#answered.set(hash, nodes);
    const open = custodians.filter((one) => !nodes.includes(one));
    this.#options.onAnswer(request, { nodes, total, open });
    if (isEnough || open.length === 0) this.#complete.add(hash);
    else if (nodes.length >= total) {
      this.#options.onRemark?.(
        `the answers open too few envelopes of key ${backup.file.label}: also ask ${open.join(" or ")}`,
      );
    }
  }

  /** Tolerates a missing directory, which may be on a USB stick that is with a custodian. */
  async #list(): Promise<string[]> {
    try {
      const names = await readdir(this.#directory);
      this.#isUnreadable = false;
      return names;
    } catch {
      if (!this.#isUnreadable) {
        this.#options.onRemark?.(
          `cannot read ${this.#directory}: make it available again and put the answers there`,
        );
      }
      this.#isUnreadable = true;
      return [];
    }
  }

  async #read(path: string): Promise<RestoreAnswer | undefined> {
    try {
      const { size, mtimeMs } = await stat(path);
      const state = `${path} ${size} ${mtimeMs}`;
      if (this.#seen.has(state)) return undefined;
      this.#seen.add(state);
      return readAnswer(await readSavedFile(path, "answer"));
    } catch {
      // Show neither the file's name nor the error: an attacker could craft both to mislead the operator.
      this.#refuse("a file that is damaged or is not an answer");
      return undefined;
    }
  }

  #sort({ custodian, key, parts }: RestoreAnswer): void {
    let [name, isStranger]: [string | undefined, boolean] = [undefined, false];
    for (const part of parts) {
      const { file } = this.#asked.get(part.wish)?.backup ?? {};
      if (file === undefined)
        return this.#refuse(`the answer of ${custodian}: it belongs to a different request`);
      // A stranger's answer must not make a request due.
      const known = file.custodians[file.custodianKeys.indexOf(key)];
      if (known === undefined) isStranger = true;
      else this.#given.getOrInsert(part.wish, []).push({ custodian: (name = known), key, part });
    }
    if (isStranger) {
      const text = `the backup has no part for this key of custodian ${custodian}`;
      this.#refuse(`the answer of ${custodian}: ${text}`);
    }
    if (name !== undefined) this.#options.onArrival?.(name);
  }

  async #verify({ custodian, key, part }: GivenPart, signal: AbortSignal): Promise<void> {
    const { wish: requestHash, signature } = part;
    const asked = this.#asked.get(requestHash);
    const name = `${requestHash} ${key}`;
    if (asked === undefined || this.#verified.has(name)) return;
    const { bytes } = asked.backup;
    let isEnough: boolean;
    try {
      isEnough = await this.#dealers
        .of(asked.key)
        .ask("takePart", [asked.key, key, part, bytes], signal);
    } catch (error) {
      if (signal.aborted || !this.#dealers.areAlive) throw error;
      return this.#refuse(`the answer of ${custodian}: ${describeError(error)}`);
    }
    this.#verified.add(name);
    this.#unrecorded.add({ request: asked, name: custodian, custodian: key, signature, isEnough });
  }

  #refuse(what: string): void {
    this.#options.onRemark?.(`ignored ${what}`);
  }
}
