/** @module Publishes this node's key events on THSM_KEY, as part of its hash chain. */
import { describeError, HsmError, PieceError } from "../../base/errors.js";
import type { Logger } from "../../base/log.js";
import { cutReason, formatVersion } from "../../streams/wire/fields.js";
import type { ErasureClosed, ErasureScheduled } from "../../streams/wire/erasures.js";
import type { RefreshedRejected } from "../../streams/wire/refreshes.js";
import { formatSubject, streamNames } from "../../streams/wire/subjects.js";
import { wireName, type KeyEvent, type StepEvent } from "../../streams/wire/keys.js";
import type { KeyDirectory, KeyEntry } from "./key-directory.js";
import type { NodeOutbox } from "../storage/outbox.js";
import { protocolOf, type PartyStep } from "../../keys/dealing.js";
import type { Written, Unchained } from "../../streams/wire/written.js";
import type { PartyEvent } from "../../streams/wire/key-event.js";

export interface KeyEventPublisherOptions {
  readonly node: string;
  readonly outbox: NodeOutbox;
  readonly directory: Pick<KeyDirectory, "noteJournaled" | "hasPublished">;
  readonly log: Logger;
  readonly now: () => number;
}

/** The events that a node publishes without a party index. */
type NodeStep = Exclude<Extract<KeyEvent, { node: string }>, { party: number }>["type"];

/** The fields of an event that the publisher does not add. `type` keeps this from being `{}`, which would allow any field. */
type OwnFields<Event> = Written<Event, keyof PartyEvent | "type"> & { readonly type?: never };
type NodeKeyEvent = Omit<PartyEvent, "party"> & Partial<Pick<PartyEvent, "party">>;

export class KeyEventPublisher {
  readonly #options: KeyEventPublisherOptions;

  constructor(options: KeyEventPublisherOptions) {
    this.#options = options;
  }

  /** Resolves when the event is in the journal, which ensures its publication even after a crash. */
  async publish<Step extends PartyStep>(
    entry: KeyEntry,
    step: Step,
    fields: OwnFields<StepEvent<Step>>,
  ): Promise<void> {
    const { keyId, dealing } = entry.record;
    // A release that skips the later kind of change must also skip the receipt for the share that it replaced.
    const kinds = [protocolOf(dealing, step), "holds" in fields ? "joint" : dealing.retiredBy];
    const kind = (["joint", "refresh", "redeal"] as const).find((one) => kinds.includes(one));
    const type = wireName(kind ?? "generation", step);
    await this.#append(keyId, dealing.hash, Object.assign({ type }, fields), entry.party);
  }

  /** As `publish`, for a step of the redeal or refresh request with this hash. */
  async publishStep<Type extends NodeStep>(
    step: Type,
    keyId: string,
    hash: string,
    more: OwnFields<KeyEvent<Type>>,
  ): Promise<void> {
    await this.#append(keyId, hash, Object.assign({ type: step }, more));
  }

  /** Reports once that this node keeps shares of the key. */
  async report(
    { record }: KeyEntry,
    event: Pick<ErasureScheduled, "type" | "id" | "seconds"> | Pick<ErasureClosed, "type" | "id">,
  ): Promise<void> {
    if (this.#options.directory.hasPublished(event.type, event.id)) return;
    await this.#append(record.keyId, record.hash, event);
  }

  async #append(
    key: string,
    proposal: string,
    event: Pick<KeyEvent, "type">,
    party?: number,
  ): Promise<void> {
    const { node, outbox, directory, now, log } = this.#options;
    const time = new Date(now()).toISOString();
    const body: Unchained<NodeKeyEvent> = {
      version: formatVersion,
      key,
      node,
      party,
      proposal,
      ...event,
      time,
    };
    const { entry } = await outbox.append<NodeKeyEvent>(
      streamNames.keys,
      formatSubject({ kind: "key", key }),
      body,
    );
    directory.noteJournaled(entry.message);
    log.info({ event: "key-event", key, step: event.type }, "key event");
  }

  /**
   * Publishes why this node rejects the dealing.
   * @throws `error` itself unless it is an HsmError, because any other error is a bug
   */
  async reject(entry: KeyEntry, error: unknown): Promise<void> {
    if (!(error instanceof HsmError)) throw error;
    const { log } = this.#options;
    log.warn(
      { event: "key-rejected", key: entry.record.keyId, error: describeError(error) },
      "key rejected",
    );
    const reason = cutReason(error.message);
    await this.publish(entry, "reject", { code: error.code, reason, ...writeComplaint(error) });
  }
}

function writeComplaint(error: HsmError): Written<Pick<RefreshedRejected, "missing" | "wrong">> {
  if (!(error instanceof PieceError)) return {};
  const missing = [...error.missing];
  const wrong = [...error.wrong];
  return {
    missing: missing.length === 0 ? undefined : missing,
    wrong: wrong.length === 0 ? undefined : wrong,
  };
}
