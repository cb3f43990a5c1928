/** @module Compares an SKR with a statement and the signatures that the audit log has for it. Pure. */
import { findCoveringBundle, signedDataOf } from "../../keys/ceremony/bundle.js";
import {
  selectRrset,
  type Block,
  type BlockRrsig,
  type KeyFile,
} from "../../keys/ceremony/key-file.js";
import { statementTime } from "../../keys/ceremony/statement-text.js";
import type { SignStatement } from "../../keys/ceremony/statement.js";
import { typeOf } from "../../dns/names.js";
import { HsmError } from "../../base/errors.js";
import type { CeremonyRrsig, Transcript } from "./transcript.js";

export interface SkrComparison {
  /** How many of the SKR's RRSIGs are approved and recorded. */
  readonly matched: number;
  readonly differences: readonly string[];
  /** The tags of other keys with RRSIGs in the SKR. Those RRSIGs are not checked. */
  readonly otherKeys: readonly number[];
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` for the transcript of a guard */
export function compareSkr({ statement, state, rrsigs }: Transcript, skr: KeyFile): SkrComparison {
  if (statement.action !== "sign")
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      "this statement is a guard, which has no SKR: omit --skr",
    );
  const { zone, key, dnskeys } = statement;
  if (skr.zone !== zone)
    return {
      matched: 0,
      differences: [`the SKR is for ${skr.zone}, not for ${zone}`],
      otherKeys: [],
    };
  const differences = state === "vetoed" ? ["the statement is vetoed"] : [];
  const own: BlockRrsig[] = [];
  const others = new Set<number>();
  let matched = 0;
  for (const block of skr.blocks) {
    const report = (type: number, what: string): void =>
      void differences.push(
        `${typeOf(type)} in the block of ${statementTime(block.time)}: ${what}`,
      );
    for (const type of new Set(block.records.map((one) => one.type))) {
      // In a rollover, another KSK of the statement signs some blocks alone.
      const isSigned = block.rrsigs.some(
        (one) =>
          one.type === type && dnskeys.some(({ tag, flags }) => tag === one.tag && flags === 257),
      );
      if (!isSigned) report(type, "the RRset has no RRSIG by a KSK that the statement lists");
    }
    for (const rrsig of block.rrsigs) {
      if (rrsig.tag !== key.tag) {
        others.add(rrsig.tag);
        continue;
      }
      own.push(rrsig);
      const fault = rrsigFault(statement, rrsigs, block, rrsig);
      if (fault === undefined) matched++;
      else report(rrsig.type, fault);
    }
  }
  if (own.length === 0) differences.push(`the SKR has no RRSIG by key ${key.tag}`);
  else
    differences.push(
      ...missingFrom(own, rrsigs).map((name) => `${name}: signed, but missing from the SKR`),
    );
  return { matched, differences, otherKeys: [...others] };
}

function rrsigFault(
  statement: SignStatement,
  recorded: readonly CeremonyRrsig[],
  block: Block,
  rrsig: BlockRrsig,
): string | undefined {
  const { head, type, ttl, inception, expiration } = rrsig;
  const data = signedDataOf(statement, rrsig, type, selectRrset(block, type));
  const isApproved =
    findCoveringBundle(statement, data) !== undefined &&
    data.subarray(0, head.length).equals(head) &&
    block.ttl === ttl;
  if (!isApproved)
    return "the statement does not approve this RRset with these RRSIG fields and this TTL";
  if (block.time < inception || block.time >= expiration)
    return "the RRSIG is not valid when the block begins";
  const [signed, signature] = [data.toString("base64"), rrsig.signature.toString("base64")];
  return recorded.some((one) => one.data === signed && one.signature === signature)
    ? undefined
    : "the audit log does not have this signature";
}

/** Each run of `thsm ceremony sign` is a session that may sign other bundles, so the SKR is compared with the closest run. */
function missingFrom(own: readonly BlockRrsig[], recorded: readonly CeremonyRrsig[]): string[] {
  const present = new Set(own.map(({ type, inception }) => nameOf(typeOf(type), inception)));
  const runs = new Map<string, Set<string>>();
  for (const { client, session, type, inception } of recorded) {
    runs.getOrInsert(`${client}.${session}`, new Set()).add(nameOf(type, inception));
  }
  const [closest] = [...runs.values()]
    .map((run) => {
      const missing = [...run].filter((name) => !present.has(name));
      return { missing, shared: run.size - missing.length };
    })
    .toSorted((a, b) => b.shared - a.shared || a.missing.length - b.missing.length);
  return closest?.missing ?? [];
}

function nameOf(type: string, inception: number): string {
  return `${type} with inception ${statementTime(inception)}`;
}
