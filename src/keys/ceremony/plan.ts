/** @module Turns a KSR and the roles of the KSKs into key sets, and refuses a schedule that would break the zone. */
import { isDeepStrictEqual } from "node:util";
import { dataOf, type Dnskey } from "../../dns/dnskey.js";
import { HsmError } from "../../base/errors.js";
import { bundleTypes, cdsDataOf, deletionData, signedDataOf } from "./bundle.js";
import {
  parseBlockRrsig,
  expiryOf,
  keysOf,
  signersOf,
  type Block,
  type BlockRrsig,
  type KeyFile,
} from "./key-file.js";
import { statementTime } from "./statement-text.js";
import { maxBundles, statementKeyOf, type SignStatement, type StatementKey } from "./statement.js";
import { breakOf, isDeletion } from "./timeline.js";

/** A role that lasts from `from` up to, but not including, `until`. */
export interface KeyRole<Key = Dnskey> {
  readonly key: Key;
  readonly from: number;
  readonly until: number;
}

/** Times are Unix seconds, and durations are seconds. */
export interface Schedule {
  readonly publish: readonly KeyRole[];
  /** A key that signs is also published. */
  readonly sign: readonly KeyRole[];
  readonly cds: readonly KeyRole<Dnskey | "delete">[];
  readonly every: number;
  readonly validity: number;
  /** When the last key set begins. */
  readonly until?: number | undefined;
  /** The SKR in use. */
  readonly previous?: KeyFile | undefined;
}

/** Allows for resolvers whose clocks are behind. */
export const inceptionOffset = 3600;
const placeholder = Buffer.alloc(1);

/** @throws HsmError `ERR_INVALID_ARGUMENT` */
export function planCeremony(request: KeyFile, schedule: Schedule): KeyFile {
  const plan = draftPlan(request, schedule);
  requireSoundPlan(plan, schedule.previous);
  return plan;
}

/** Does not check the result. @throws HsmError `ERR_INVALID_ARGUMENT` */
export function draftPlan(request: KeyFile, schedule: Schedule): KeyFile {
  const { zone, format } = request;
  const zsks = extractZsks(request, schedule);
  const blocks = startTimes(request, schedule).flatMap((time) => {
    const block = findBlockAt(zsks, time);
    return block === undefined ? [] : [addKsks(zone, { ...block, time }, schedule)];
  });
  return { zone, format, blocks };
}

/** Knot also lists the KSK of a zone that it has signed so far. Only the roles decide when such a key is published. */
function extractZsks(request: KeyFile, { publish, sign }: Schedule): KeyFile {
  const named = [...publish, ...sign].map(({ key }) => dataOf(key));
  const blocks = request.blocks.map(({ time, ttl, records, rrsigs }) => {
    const others = records.filter(({ data }) => !named.some((one) => one.equals(data)));
    return { time, ttl, records: others, rrsigs };
  });
  const other = listAllKeys({ ...request, blocks }).find(({ flags }) => flags !== 256);
  if (other === undefined) return { ...request, blocks };
  throw refusal(
    `key ${other.tag} in the KSR has the flags ${other.flags}, but a KSR may have only ZSKs (256), and KSKs that --sign or --publish names. Name it, and do not delete a KSK that the parent trusts`,
  );
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` */
export function requireSoundPlan(plan: KeyFile, previous?: KeyFile): void {
  const { zone, blocks } = plan;
  for (const keys of [listAllKeys(plan), ...blocks.map((block) => keysOf(zone, block))]) {
    const twice = keys.find(({ tag }, i) => keys.findIndex((one) => one.tag === tag) < i);
    if (twice !== undefined)
      throw refusal(
        `two DNSKEY records have the tag ${twice.tag}: replace one of the keys, and create a new KSR`,
      );
  }
  if (previous !== undefined && previous.zone !== zone)
    throw refusal(`the plan is for ${zone}, but --previous is for ${previous.zone}`);
  if (previous !== undefined && findBlockAt(previous, blocks[0]?.time ?? 0) === undefined)
    throw refusal(
      "the plan begins before --previous does: specify the SKR that is in use at that time",
    );
  for (const block of blocks) {
    const fault = formFault(zone, block);
    if (fault !== undefined) throw refusal(`the key set of ${statementTime(block.time)} ${fault}`);
  }
  const fault = breakOf(plan, previous);
  if (fault !== undefined) throw refusal(fault);
}

/** Each key of the file once. */
export function listAllKeys({ zone, blocks }: Pick<KeyFile, "zone" | "blocks">): StatementKey[] {
  const keys = blocks.flatMap((block) => [
    ...keysOf(zone, block),
    ...keysOf(zone, block, bundleTypes.CDNSKEY),
  ]);
  return dropDuplicates(keys.filter((key) => !isDeletion(key)));
}

export function listAllSigners({ zone, blocks }: KeyFile): StatementKey[] {
  return dropDuplicates(blocks.flatMap((block) => signersOf(zone, block)));
}

/** What a statement must allow, so that `key` can sign its part of the plan. */
export function selectContent(
  plan: KeyFile,
  key: StatementKey,
): Pick<SignStatement, "zone" | "key" | "dnskeys" | "bundles"> {
  const { zone } = plan;
  const blocks = plan.blocks.filter(({ rrsigs }) => rrsigs.some(({ tag }) => tag === key.tag));
  const bundles = blocks.map((block) => {
    const cds = keysOf(zone, block, bundleTypes.CDNSKEY);
    return {
      inception: block.time - inceptionOffset,
      expiration: expiryOf(block),
      ttl: block.ttl,
      keys: keysOf(zone, block).map(({ tag }) => tag),
      cds: cds.some(isDeletion) ? ("delete" as const) : cds.map(({ tag }) => tag),
    };
  });
  return { zone, key, dnskeys: listAllKeys({ zone, blocks }), bundles };
}

function dropDuplicates(keys: readonly StatementKey[]): StatementKey[] {
  return [...new Map(keys.map((key) => [key.digest, key])).values()];
}

function findBlockAt({ blocks }: KeyFile, time: number): Block | undefined {
  return blocks.findLast((block) => block.time <= time);
}

function startTimes(
  { format, blocks }: KeyFile,
  { publish, sign, cds, every, validity, until }: Schedule,
): number[] {
  const start = blocks[0]?.time ?? 0;
  const last = blocks.at(-1)?.time ?? 0;
  if (format === "bind" && until === undefined) {
    throw refusal(
      "a KSR from BIND does not record its end: add --until with the end that dnssec-ksr -e gave, such as 2027-03-01 or +120d",
    );
  }
  const end = until ?? last;
  if (end < start) throw refusal(`--until is before the start of the KSR, ${statementTime(start)}`);
  if (format === "knot" && end > last)
    throw refusal(`--until is after the end of the KSR, ${statementTime(last)}`);
  if (start < inceptionOffset || end + validity >= 2 ** 32)
    throw refusal("signatures must lie between the years 1970 and 2106");
  const changes = [
    ...blocks.map(({ time }) => time),
    ...[...publish, ...sign, ...cds].flatMap((role) => [role.from, role.until]),
  ];
  const times = [start];
  for (let time = start; time < end; times.push(time)) {
    if (times.length === maxBundles)
      throw refusal(
        `the plan has more than ${maxBundles} key sets: increase --every, or shorten the period with --until`,
      );
    time = Math.min(end, time + every, ...changes.filter((change) => change > time));
  }
  return times;
}

function addKsks(
  zone: string,
  { time, ttl, records: zsks }: Block,
  { publish, sign, cds, validity }: Schedule,
): Block {
  const active = <Key extends Dnskey | "delete">(roles: readonly KeyRole<Key>[]): Key[] => {
    const keys = roles
      .filter(({ from, until }) => from <= time && time < until)
      .map(({ key }) => key);
    return [
      ...new Map(
        keys.map((key) => [typeof key === "string" ? key : dataOf(key).toString("hex"), key]),
      ).values(),
    ];
  };
  const records = [
    ...zsks,
    ...active([...publish, ...sign]).map((key) => ({
      type: bundleTypes.DNSKEY,
      data: dataOf(key),
    })),
    ...active(cds).flatMap((key) =>
      key === "delete"
        ? [...deletionData].map(([type, data]) => ({ type, data }))
        : [
            { type: bundleTypes.CDS, data: cdsDataOf(statementKeyOf(zone, key)) },
            { type: bundleTypes.CDNSKEY, data: dataOf(key) },
          ],
    ),
  ].toSorted((one, other) => one.type - other.type || one.data.compare(other.data));
  const signers = active(sign).map((key) => statementKeyOf(zone, key));
  return {
    time,
    ttl,
    records,
    rrsigs: blankRrsigs(zone, { time, ttl, records }, signers, time + validity),
  };
}

/** Every signer signs every RRset. */
function blankRrsigs(
  zone: string,
  { time, ttl, records }: Omit<Block, "rrsigs">,
  signers: readonly StatementKey[],
  expiration: number,
): BlockRrsig[] {
  const period = { inception: time - inceptionOffset, expiration, ttl };
  return [...new Set(records.map(({ type }) => type))]
    .flatMap((type) => signers.map((key) => signedDataOf({ zone, key }, period, type, [])))
    .toSorted((one, other) => one.compare(other))
    .map((head) => parseBlockRrsig(head, placeholder));
}

function formFault(zone: string, block: Block): string | undefined {
  const expected = blankRrsigs(zone, block, signersOf(zone, block), expiryOf(block));
  if (!isDeepStrictEqual(block.rrsigs, expected))
    return "has missing or altered RRSIG lines: plan the ceremony again";
  const cds = keysOf(zone, block, bundleTypes.CDNSKEY);
  return cds.some(isDeletion) && cds.length > 1
    ? "has both --cds delete and --cds for a key: give them separate periods"
    : undefined;
}

function refusal(reason: string): HsmError {
  return new HsmError("ERR_INVALID_ARGUMENT", reason);
}
