/**
 * @module Deals a new key: proposes its public record, distributes the shares, makes a test signature and
 * activates the key. On any failure the key is abandoned, and the nodes erase their shares.
 */
import { describeError, HsmError, reasonOf } from "../../errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { fromHex } from "../../util/encoding.js";
import type { KeyRecord } from "../../keys/key-record.js";
import { testDigest } from "../../keys/policy.js";
import { keySubject, streamNames } from "../../streams/subjects.js";
import type { KeygenProgress } from "../api.js";
import type { Bus } from "../bus.js";
import type { Dealer } from "../dealer/dealer.js";
import { requireProposed, sealAndAwait } from "../changes/enrollment.js";
import { decideAll, initialDecisions } from "../keys/key-updates.js";
import { backUp, removeBackup } from "../changes/backup.js";
import { abandon, decide, publishSigned, type DecidedKey } from "../keys/decisions.js";
import { proposalOf, type NewKeyOptions, type ProposalTerms } from "./key-proposal.js";
import type { Session } from "../session.js";

export interface KeygenContext extends ProposalTerms {
  readonly bus: Bus;
  readonly cluster: Cluster;
  readonly dealer: Pick<Dealer, "deal" | "seal" | "backUp">;
  readonly openSession: () => Session;
}

/** Returns the record of the activated key. @throws HsmError `ERR_KEY_ABANDONED`, with the reason as its cause */
export async function dealAndActivate(
  context: KeygenContext,
  keyId: string,
  options: NewKeyOptions,
  signal: AbortSignal,
): Promise<KeyRecord> {
  const { bus, cluster, dealer, threshold, client } = context;
  const report = (progress: KeygenProgress): void => options.onProgress?.(progress);
  const parties = cluster.parties.map(({ name }) => name);

  const isUndestroyable = isMadeUndestroyable(bus, options);

  const reportPrimes = (done: number): void => {
    if ((options.algorithm ?? "rsa") === "rsa") report({ step: "primes", done, total: 2 });
  };
  reportPrimes(0);
  const dealt = await dealer.deal(parties.length, threshold, signal, reportPrimes);
  report({ step: "propose" });
  const proposal = proposalOf(context, keyId, options, dealt, parties);
  const hash = await publishSigned(bus, streamNames.keys, keySubject(keyId), proposal);
  const key = { keyId, hash };
  let backup: string | undefined;
  try {
    await bus.keys.catchUp();
    const record = await bus.keys.until(keyId, (one) => one, signal);
    const decisions = initialDecisions(options.publicNames, options.bond);
    if (isUndestroyable) decisions.push({ type: "undestroyable" });
    await decideAll(bus, client, record, decisions, { signal });
    if (options.backup !== undefined) {
      backup = await backUp(context, record, options.backup, signal);
    }
    const accepted = await sealAndAwait({ ...context, dealing: hash }, keyId, signal, report);
    report({ step: "test" });
    const test = await testKey(context, key, Date.parse(proposal.expires));
    await decide(bus, client, key, { type: "activated", accepted, ...test });
    await bus.keys.catchUp();
    const active = await bus.keys.until(keyId, activeOrThrow, signal);
    report({ step: "active" });
    return active;
  } catch (cause) {
    await abandon(bus, client, key, describeError(cause));
    // The activation may have been stored without an acknowledgement, so check the stream.
    await bus.keys.catchUp().catch(() => undefined);
    const record = bus.keys.record(keyId);
    if (record?.state === "active") return record;
    // If the outcome is unknown, keep the backup: a superfluous file does no harm.
    if (record?.state === "abandoned") await removeBackup(backup);
    const reason = reasonOf(cause);
    throw new HsmError("ERR_KEY_ABANDONED", `no key was created: ${reason}`, { cause });
  }
}

/** Has the parties of a dealing sign its test digest. Returns the session and ID of the recorded request. */
export async function testKey(
  { bus, openSession }: Pick<KeygenContext, "bus" | "openSession">,
  { keyId, hash }: DecidedKey,
  deadlineMs: number,
): Promise<{ session: string; rid: string }> {
  const session = openSession();
  try {
    const record = bus.keys.recordIn(keyId, hash);
    if (record === undefined) throw new HsmError("ERR_UNKNOWN_KEY", `there is no key ${keyId}`);
    const digest = fromHex(testDigest(hash), "test digest");
    const { rid } = await session.test(record, digest, deadlineMs);
    return { session: session.id, rid };
  } finally {
    await session.close();
  }
}

/** @throws HsmError `ERR_REFUSED_BY_POLICY`, `ERR_INVALID_ARGUMENT` */
function isMadeUndestroyable(bus: Bus, { isUndestroyable = false, bond }: NewKeyOptions): boolean {
  const { nodesWithoutDelay: nodes } = bus.keys;
  if (isUndestroyable !== true) return isUndestroyable !== false && !bond && nodes.length === 0;
  if (bond) throw new HsmError("ERR_INVALID_ARGUMENT", "a session key cannot be undestroyable");
  if (nodes.length === 0) return true;
  throw new HsmError(
    "ERR_REFUSED_BY_POLICY",
    `an undestroyable key needs a deletion delay on every node: set destroyDelayDays in the node.toml of ${nodes.join(", ")}, and restart them`,
  );
}

function activeOrThrow(record: KeyRecord | undefined): KeyRecord | undefined {
  if (record?.state === "active") return record;
  requireProposed(record);
  return undefined;
}
