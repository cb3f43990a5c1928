/**
 * @module One picture of this node. Its heartbeat, which `thsm status` shows, and its metrics are taken from here, so that
 * they say the same numbers.
 */
import type { NatsConnection } from "nats";
import type { HsmErrorCode } from "../../errors.js";
import type { Histogram } from "../../metrics/measures.js";
import { softwareVersion } from "../../package.js";
import { isConnected } from "../../streams/connection.js";
import type { ShareCause, Skill } from "../../streams/beats.js";
import type { Fault } from "../../streams/faults.js";
import type { Room } from "../../streams/room.js";
import type { Custody } from "../keys/custody.js";
import type { Health } from "./health.js";
import type { HistoryGuard } from "../storage/history-guard.js";
import type { IgnoredMessages } from "./ignored.js";
import type { Journal } from "../storage/journal.js";
import type { KeyDirectory } from "../keys/key-directory.js";
import type { NodeOutbox } from "../storage/outbox.js";
import type { RequestHandler } from "../signing/request-handler.js";
import type { SigningPool } from "../signing/signing-pool.js";

export interface NodeFigures {
  readonly node: string;
  readonly software: string;
  readonly skills: readonly Skill[];
  readonly isConnected: boolean;
  /** Why it signs nothing; undefined while it does. */
  readonly halted: string | undefined;
  /** Inputs that wait for a thread. */
  readonly queued: number;
  /** Signature shares made since it started. */
  readonly signed: number;
  /** Active keys that it has a part in, and how many of them are of which epoch. */
  readonly activeKeys: number;
  readonly epochs: ReadonlyMap<number, number>;
  /** Shares that it keeps although they do not sign, by the cause. */
  readonly keptShares: ReadonlyMap<string, number>;
  /** Since it started: answers by their kind, of refusals by the code; and messages that were not worth one. */
  readonly answers: ReadonlyMap<string, number>;
  readonly ignored: ReadonlyMap<HsmErrorCode, number>;
  /** What is on its disk and not yet on its stream. */
  readonly unpublished: number;
  /** A stream has taken nothing from it for a while. */
  readonly isUnheard: boolean;
  /** Where the time of an answer goes, in the order of the stages. */
  readonly stages: Readonly<Record<NodeStage, Histogram>>;
  /** Of the streams that it acts on. */
  readonly streams: ReadonlyMap<string, Room>;
  readonly health: HealthFigures;
}

/** What only the metrics show. */
export interface HealthFigures {
  /** By key id. */
  readonly unusableShares: ReadonlyMap<string, ShareCause>;
  readonly faults: readonly Fault[];
  readonly serversAway: number | undefined;
}

/** In a thread, or waiting for one; to the disk; to the stream. */
export type NodeStage = "sign" | "journal" | "publish";

export interface NodeParts {
  readonly node: string;
  readonly connection: NatsConnection;
  readonly directory: Pick<KeyDirectory, "active">;
  readonly guard: Pick<HistoryGuard, "breach" | "rooms" | "isWriteOnce">;
  readonly custody: Pick<Custody, "keptCounts">;
  readonly pool: Pick<SigningPool, "waiting" | "signed" | "signing">;
  readonly journal: Pick<Journal, "last">;
  readonly outbox: Pick<NodeOutbox, "published" | "isStuck" | "writing" | "publishing">;
  readonly handler: Pick<RequestHandler, "answers">;
  readonly health: Health;
  readonly ignored: Pick<IgnoredMessages, "total">;
}

export function figuresOf(parts: NodeParts): NodeFigures {
  const { node, connection, directory, guard, pool, journal, outbox, handler, ignored } = parts;
  const { active } = directory;
  return {
    node,
    software: softwareVersion,
    skills: [...(guard.isWriteOnce ? [] : (["seats"] as const)), "any-modulus-size", "any-length"],
    isConnected: isConnected(connection),
    halted: guard.breach?.message,
    queued: pool.waiting,
    signed: pool.signed,
    activeKeys: active.length,
    epochs: epochsOf(active),
    keptShares: parts.custody.keptCounts,
    answers: handler.answers.all,
    ignored: ignored.total.all,
    unpublished: (journal.last?.n ?? 0) - outbox.published,
    isUnheard: outbox.isStuck,
    stages: { sign: pool.signing, journal: outbox.writing, publish: outbox.publishing },
    streams: guard.rooms,
    health: parts.health,
  };
}

function epochsOf(keys: KeyDirectory["active"]): Map<number, number> {
  const epochs = new Map<number, number>();
  for (const { dealing } of keys) {
    const { epoch } = dealing;
    epochs.set(epoch, (epochs.get(epoch) ?? 0) + 1);
  }
  return epochs;
}
