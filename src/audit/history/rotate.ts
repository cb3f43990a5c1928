/**
 * @module Frees space by purging exported entries, oldest first. Sequence numbers stay, so nodes and clients
 * are unaffected. A rotation differs from tampering because the export has the entries and the operator signs
 * for it.
 * By default, the provisioner lacks the permission to change streams.
 */
import type { NatsConnection } from "nats";
import { HsmError } from "../../errors.js";
import type { Rotated } from "../../streams/wire/audit-events.js";
import { formatVersion } from "../../streams/wire/fields.js";
import { readAuditEvent, verifySender } from "../../streams/wire/open.js";
import { evicts, rotatedStreams, type RotatedStream } from "../../streams/layout/eviction.js";
import { infoOf, restoreLimits, shrink } from "../../streams/layout/shrink.js";
import { formatSubject, streamNames } from "../../streams/wire/subjects.js";
import type { Operator } from "../../members/operator.js";
import type { Cut } from "./cuts.js";
import type { Written } from "../../streams/wire/written.js";

/** The progress of a rotation. */
export type RotationStep =
  | { readonly type: "recorded"; readonly seq: number }
  /** The lower limit is in force. Until the "let-go" step, each new message drops another old one. */
  | { readonly type: "shrunk"; readonly stream: RotatedStream }
  | ({ readonly type: "let-go"; readonly first: number; readonly dropped: number } & Cut);

/**
 * Records the operator's signed rotation, and purges the entries. It can be repeated after any interruption.
 * `manifest` is the SHA-256 of the export's manifest. `connection` must be the provisioner's.
 * @throws HsmError `ERR_BROKER` if the server refuses, `ERR_AUDIT_MISMATCH` if more was purged than exported
 */
export async function* rotate(
  cuts: readonly Cut[],
  manifest: string,
  operator: Operator,
  connection: NatsConnection,
): AsyncGenerator<RotationStep> {
  // This also tests the permission, so that no rotation is recorded that the server then refuses.
  for (const cut of cuts) await prepare(connection, cut.stream);
  const going = cuts.filter(({ upTo }) => upTo > 0);
  const recorded = going.map(({ stream, upTo, exported }) => `${stream} ${upTo} ${exported}`);
  const ofAudit = cuts.filter(({ stream }) => stream === streamNames.audit);
  let rest = cuts;
  if (recorded.length > 0) {
    try {
      yield { type: "recorded", seq: await record(operator, recorded, manifest) };
    } catch (error) {
      if (!(error instanceof HsmError && error.code === "ERR_STREAM_FULL")) throw error;
      // THSM_AUDIT is too full even for this event, so purge it first.
      for (const cut of ofAudit) yield* cutStream(connection, cut);
      rest = cuts.filter((cut) => !ofAudit.includes(cut));
      yield { type: "recorded", seq: await record(operator, recorded, manifest) };
    }
  }
  for (const cut of rest) yield* cutStream(connection, cut);
}

/**
 * Checks that the provisioner may change the streams, before a long export. Returns their total size in bytes.
 * @throws HsmError `ERR_BROKER` naming the missing permission
 */
export async function readyToRotate(connection: NatsConnection): Promise<number> {
  let bytes = 0;
  for (const stream of rotatedStreams) {
    bytes += await prepare(connection, stream);
  }
  return bytes;
}

/** Returns the stream's size in bytes. */
async function prepare(connection: NatsConnection, stream: RotatedStream): Promise<number> {
  const { config, state } = await infoOf(connection, stream);
  if (evicts(config)) {
    const text = `${stream} evicts its oldest entries, so it needs no rotation: to keep its entries, use thsm audit export or an archiving auditor`;
    throw new HsmError("ERR_CONFLICT", text);
  }
  await restoreLimits(connection, stream);
  return state.bytes;
}

/** Publishes the `rotated` event, unless an interrupted run has already done so. */
async function record(operator: Operator, letGo: string[], manifest: string): Promise<number> {
  const { name, say } = operator;
  const subject = { kind: "operator-audit", operator: name } as const;
  const body: Written<Rotated, "time"> = {
    version: formatVersion,
    type: "rotated",
    operator: name,
    letGo,
    manifest,
  };
  const recorded = await findRecorded(operator, formatSubject(subject), body);
  if (recorded !== undefined) return recorded;
  return (
    await say(subject, { ...body, time: new Date().toISOString() } satisfies Written<Rotated>)
  ).seq;
}

/** The sequence number of the operator's newest event, if it records the same rotation. */
async function findRecorded(
  { cluster, reader }: Operator,
  subject: string,
  { letGo, manifest }: Written<Pick<Rotated, "letGo" | "manifest">>,
): Promise<number | undefined> {
  const message = await reader.last(streamNames.audit, subject);
  if (message === undefined) return undefined;
  try {
    const body = readAuditEvent(message);
    if (body?.type !== "rotated") return undefined;
    verifySender(cluster, message, body, "operator");
    const isSame = body.manifest === manifest && body.letGo.join() === letGo.join();
    return isSame ? message.seq : undefined;
  } catch (error) {
    if (error instanceof HsmError) return undefined;
    throw error;
  }
}

async function* cutStream(connection: NatsConnection, cut: Cut): AsyncGenerator<RotationStep> {
  const { stream, upTo, exported } = cut;
  const { first_seq: first, last_seq: last } = (await infoOf(connection, stream)).state;
  if (upTo >= first && last - upTo > 0) {
    try {
      await shrink(connection, stream, last - upTo);
      yield { type: "shrunk", stream };
    } finally {
      await restoreLimits(connection, stream);
    }
  }
  const { state } = await infoOf(connection, stream);
  if (state.first_seq > exported + 1) {
    const text = `${stream} now starts at entry ${state.first_seq}, but the export ends at entry ${exported}: the entries in between are lost, unless a later export has them`;
    throw new HsmError("ERR_AUDIT_MISMATCH", text);
  }
  const dropped = Math.max(0, state.first_seq - first);
  yield { type: "let-go", ...cut, first: state.first_seq, dropped };
}
