/** @module Follows THSM_REQ from the saved position, and keeps the uses of each key that is or may become a KSK. */
import { HsmError } from "../../base/errors.js";
import { dnskeyNameOf } from "../../keys/group-key.js";
import { guardsOf, wasInForce } from "../../keys/guard-record.js";
import type { KeyRecord } from "../../keys/key-record.js";
import type { KeyTracker } from "../../keys/key-tracker.js";
import { firstDealing } from "../../keys/origin.js";
import type { Entry, StreamReader } from "../../streams/access/read.js";
import type { MachineReport } from "../../streams/channels/machine-report.js";
import { toFinding } from "../checks/findings.js";
import { idsOf, requestsIn } from "./inputs.js";
import { publicIdOf, type KskState } from "./ksk-state.js";

export interface RequestSources {
  readonly reader: Pick<StreamReader, "state" | "replay" | "at">;
  /** Its first call in a round reads THSM_KEY to its end. */
  readonly keys: () => Promise<Pick<KeyTracker, "get" | "table">>;
  /** The newest report of each machine. */
  readonly reports: () => Promise<readonly MachineReport[]>;
}

const stream = "THSM_REQ";
/** A new KSK signs three sets on each signer, and again after a restart. One KSK may serve thousands of zones. */
const most = { early: 32, ksk: 20_000 };
/** The zones must be polled meanwhile, however long the backlog is. */
const longestMs = 20_000;

export class RequestFollower {
  /** Key id → `publicIdOf`. */
  readonly #publicIds = new Map<string, string>();

  /** Returns whether it has reached the end of the stream. @throws HsmError if NATS fails */
  async follow(
    state: KskState,
    ksks: ReadonlySetLike<string>,
    sources: RequestSources,
    now: () => number,
  ): Promise<boolean> {
    const { reader } = sources;
    const ends = await reader.state(stream);
    if (ends === undefined) throw new HsmError("ERR_BROKER", `the stream ${stream} does not exist`);
    let position = (state.position ??= { seq: ends.last });
    const isStored =
      position.hash !== undefined && position.seq >= ends.first && position.seq <= ends.last;
    const known = isStored ? await reader.at(stream, position.seq) : undefined;
    if (position.seq > ends.last || (known !== undefined && hashOf(known) !== position.hash)) {
      noteGap(
        state,
        position.seq,
        `${stream} was rolled back or replaced after entry ${position.seq} had been read`,
        now(),
      );
      position = state.position = {
        seq: Math.max(0, ends.first - 1),
        timeMs: position.timeMs ?? 0,
      };
    }
    const untilMs = performance.now() + longestMs;
    const skipTo = (seq: number): void => {
      const from = position.seq + 1;
      if (seq > from)
        noteGap(state, from, `entries ${from} to ${seq - 1} of ${stream} are missing`, now());
    };
    for await (const entry of reader.replay(
      stream,
      Math.max(ends.first, position.seq + 1),
      ends.last,
    )) {
      const storedMs = "message" in entry ? Date.parse(entry.message.time) : NaN;
      // After a rollback, the entries that remain have been read before.
      const isRepeated = position.hash === undefined && storedMs <= (position.timeMs ?? -Infinity);
      if (!isRepeated) await this.#take(state, ksks, entry, sources, now());
      skipTo(entry.seq);
      const read = isRepeated ? {} : { hash: hashOf(entry), timeMs: storedMs || 0 };
      position = state.position = { ...position, seq: entry.seq, ...read };
      if (performance.now() > untilMs) return entry.seq === ends.last;
    }
    skipTo(ends.last + 1);
    if (position.seq < ends.last) state.position = { seq: ends.last };
    return true;
  }

  async #take(
    state: KskState,
    ksks: ReadonlySetLike<string>,
    entry: Entry,
    { keys }: RequestSources,
    noticedMs: number,
  ): Promise<void> {
    const requests = requestsIn(entry);
    if (requests === undefined || !("message" in entry))
      return noteGap(
        state,
        entry.seq,
        `entry ${entry.seq} of ${stream} is not a valid request`,
        noticedMs,
      );
    for (const request of requests) {
      const { key, client, session, rid } = request;
      // Nearly all requests are for a busy ZSK.
      const cached = this.#publicIds.get(key);
      if (cached !== undefined && !ksks.has(cached) && state.uses[cached]?.dropped !== undefined)
        continue;
      const record = (await keys()).get(key);
      const publicId = publicIdFor(record);
      // The nodes refuse an unknown key, and the audit compares a guarded key with its approvals.
      if (!record || publicId === undefined || guardsOf(record).some(wasInForce)) continue;
      this.#publicIds.set(key, publicId);
      const uses = (state.uses[publicId] ??= { list: [] });
      const isKsk = ksks.has(publicId);
      const timeMs = Math.min(Date.parse(entry.message.time) || noticedMs, noticedMs);
      for (const id of idsOf(request)) {
        if (uses.list.some((one) => one.id === id)) continue;
        const use = { id, seq: entry.seq, key, client, session, rid, timeMs, noticedMs };
        if (uses.list.length < (isKsk ? most.ksk : most.early)) uses.list.push(use);
        else uses.dropped ??= use;
      }
      if (!isKsk && uses.dropped !== undefined) uses.list = [];
    }
  }
}

export function publicIdFor(record: KeyRecord | undefined): string | undefined {
  const name = record && dnskeyNameOf(firstDealing(record).proposal);
  return name && publicIdOf(name);
}

function hashOf(entry: Entry): string {
  return "message" in entry ? entry.message.hash : "";
}

/** One finding covers all gaps until it is acknowledged. Its id changes with each, so that no acknowledgement covers a later one. */
export function noteGap(state: KskState, seq: number, what: string, nowMs: number): void {
  const code = "AUDIT_KSK_GAP";
  const earlier = state.events.find((one) => one.code === code);
  const time = earlier?.time ?? new Date(nowMs).toISOString();
  const others = earlier === undefined ? "" : `; this is one of several gaps since ${time}`;
  const text = `${what}, so requests for a KSK may have been missed${others}`;
  const gap = toFinding({ code, stream, seq: [seq], time, text, basis: `${nowMs} ${what}` });
  state.events = [...state.events.filter((one) => one !== earlier), gap];
}
