/** @module What this node says of a key: its party's events, in its chain, on THSM_KEY. */
import { describeError, HsmError, PieceError } from "../../errors.js";
import type { Logger } from "../../log.js";
import { formatVersion } from "../../streams/fields.js";
import type { Word } from "../../keys/dealing.js";
import type { ErasureClosed, ErasureScheduled, NodeSettings } from "../../streams/erasures.js";
import type { RedealEvent } from "../../streams/redeals.js";
import type { RefreshedRejected, RefreshEvent } from "../../streams/refreshes.js";
import { formatSubject, streamNames } from "../../streams/subjects.js";
import type { KeyDirectory, KeyEntry } from "./key-directory.js";
import type { NodeOutbox } from "../storage/outbox.js";

const longestReason = 400;

export interface KeyVoiceOptions {
  readonly node: string;
  readonly outbox: NodeOutbox;
  readonly directory: Pick<KeyDirectory, "hasSaid" | "hasTaken">;
  readonly log: Logger;
  readonly now: () => number;
}

/** What a party says of a dealing. */
type Said =
  | { readonly type: Exclude<Word, "ready" | "rejected"> }
  | { readonly type: "ready"; readonly sealingKey: string }
  | ({ readonly type: "rejected" } & Pick<
      RefreshedRejected,
      "code" | "reason" | "missing" | "wrong"
    >);
/** What a node says of the wish to deal a key anew, or to refresh its shares. */
type Step = Exclude<
  Extract<RedealEvent | RefreshEvent | NodeSettings, { node: string }>,
  { party: number }
>["type"];

export class KeyVoice {
  readonly #options: KeyVoiceOptions;

  constructor(options: KeyVoiceOptions) {
    this.#options = options;
  }

  /** Resolves when it is in the journal: then it is said, whatever happens to this process. */
  async say(entry: KeyEntry, said: Said): Promise<void> {
    const { keyId, dealing } = entry.record;
    // What an earlier release has no word for has a name of its own, for it to skip.
    const kinds = [dealing.kind, dealing.retiredBy];
    const kind = (["refreshed", "redealt"] as const).find((one) => kinds.includes(one));
    const hasOne = kind === undefined || said.type === "zone-known";
    const type = hasOne ? said.type : (`${kind}-${said.type}` as const);
    await this.#speak(keyId, dealing.hash, { ...said, type }, entry.party);
    // The stream tells us too, but later; what is journaled is said.
    entry.said.add(said.type);
  }

  /** The same, of the wish with this hash to deal a key anew, or to refresh its shares. */
  async take(step: Step, keyId: string, hash: string, more: object = {}): Promise<void> {
    await this.#speak(keyId, hash, { type: step, ...more });
  }

  /** Reports once that this node keeps shares of the key. */
  async report(
    { record }: KeyEntry,
    event: Pick<ErasureScheduled, "type" | "id" | "seconds"> | Pick<ErasureClosed, "type" | "id">,
  ): Promise<void> {
    if (this.#options.directory.hasTaken(event.type, event.id)) return;
    await this.#speak(record.keyId, record.hash, event);
  }

  async #speak(
    key: string,
    proposal: string,
    event: { readonly type: string },
    party?: number,
  ): Promise<void> {
    const { node, outbox, directory, now, log } = this.#options;
    const time = new Date(now()).toISOString();
    const body = { version: formatVersion, key, node, party, proposal, ...event, time };
    const { entry } = await outbox.say(streamNames.keys, formatSubject({ kind: "key", key }), body);
    directory.hasSaid(entry.message);
    log.info({ event: "key-event", key, step: event.type }, "key event");
  }

  /**
   * Says why this node takes no part.
   * @throws whatever is not one of our own errors: that is a defect of ours
   */
  async reject(entry: KeyEntry, error: unknown): Promise<void> {
    if (!(error instanceof HsmError)) throw error;
    const { log } = this.#options;
    log.warn(
      { event: "key-rejected", key: entry.record.keyId, error: describeError(error) },
      "key rejected",
    );
    const reason = error.message.slice(0, longestReason);
    await this.say(entry, { type: "rejected", code: error.code, reason, ...complaintIn(error) });
  }
}

function complaintIn(error: HsmError): Pick<RefreshedRejected, "missing" | "wrong"> {
  if (!(error instanceof PieceError)) return {};
  const [missing, wrong] = [[...error.missing], [...error.wrong]];
  return { ...(missing.length === 0 ? {} : { missing }), ...(wrong.length === 0 ? {} : { wrong }) };
}
