/**
 * @module Where the private key of a DNSKEY record comes from, according to THSM_KEY. Any client can propose any public key, so
 * only a dealing that the nodes have accepted counts in a key's favour, while every record counts against it. Pure.
 */
import { rsaHashes, rsaKeyData, type Dnskey } from "../dns/dnskey.js";
import { dnssecAlgorithmOf } from "../dns/ecdsa-curves.js";
import type { Membership } from "../identity/membership.js";
import type { Proposal } from "../streams/wire/key-event.js";
import { toBase64url } from "../base/util/encoding.js";
import { majorityOf } from "../base/util/threshold.js";
import type { DealingRecord } from "./dealing.js";
import { exposuresOf, type KeyExposure } from "./exposure.js";
import { dnskeyNameOf } from "./group-key.js";
import { dealingsOf, redealsOf, type KeyRecord } from "./key-record.js";
import type { KeyTable } from "./key-table.js";

/** The history of a public key, from all keys that have it. */
export interface KeyOrigin {
  /** `unknown` unless such a key was activated, and a majority of the nodes have accepted its first shares. */
  readonly state: "active" | "destroyed" | "unknown";
  /** The nodes generated it without a dealer. */
  readonly isGenerated: boolean;
  readonly exposures: readonly KeyExposure[];
  /** The clients that may sign with it. Its proposer can have chosen them. */
  readonly signers: readonly string[];
}

type Members = Pick<Membership, "parties" | "tokens">;

/** Unpacks each record of these algorithms once, and keeps only the matches. */
export function traceOrigins(
  members: Members,
  table: Pick<KeyTable, "select">,
  dnskeys: readonly Dnskey[],
): KeyOrigin[] {
  const wanted = dnskeys.map((dnskey) => ({ dnskey, records: [] as KeyRecord[] }));
  for (const record of table.select((key) => dnskeys.some((one) => hasAlgorithm(key, one)))) {
    const { proposal } = firstDealing(record);
    const bytes = publicBytes(proposal);
    for (const { dnskey, records } of wanted)
      if (isKeyOf(proposal, bytes, dnskey)) records.push(record);
  }
  return wanted.map(({ records }) => traceOrigin(members, records));
}

/** A client can write another point into a later dealing. */
export function firstDealing(record: KeyRecord): DealingRecord {
  return dealingsOf(record)[0] ?? record.dealing;
}

function hasAlgorithm({ algorithm }: Pick<Proposal, "algorithm">, dnskey: Dnskey): boolean {
  return algorithm === "rsa"
    ? rsaHashes.has(dnskey.algorithm)
    : dnssecAlgorithmOf(algorithm) === dnskey.algorithm;
}

/** Starts with the key as a DNSKEY has it. It does not throw, so that a malformed proposal blocks no ceremony. */
function publicBytes({ algorithm, publicExponent, modulus, public: points }: Proposal): Buffer {
  return algorithm === "rsa"
    ? Buffer.from(rsaKeyData(decoded(publicExponent), decoded(modulus)))
    : decoded(points);
}

function decoded(text: string | undefined): Buffer {
  return Buffer.from(text ?? "", "base64url");
}

/**
 * Whether the DNSKEY is the proposal's key. With another algorithm, exponent or length, the numbers of a good key may be a
 * key that anyone can break.
 */
function isKeyOf(proposal: Proposal, bytes: Buffer, dnskey: Dnskey): boolean {
  const { key } = dnskey;
  if (!hasAlgorithm(proposal, dnskey)) return false;
  if (proposal.algorithm === "rsa") return bytes.equals(key);
  // Parsing the points of every key would be slow.
  return bytes.subarray(0, key.length).equals(key) && dnskeyNameOf(proposal) === toBase64url(key);
}

function traceOrigin({ parties, tokens }: Members, records: readonly KeyRecord[]): KeyOrigin {
  // A dealing has holders only after its activation. Its proposer chooses the parties, and may choose only compromised ones.
  const accepted = records.filter(
    (one) => new Set(firstDealing(one).everHolders).size >= majorityOf(parties.length),
  );
  const active = accepted.filter(({ state }) => state === "active");
  const signers = active.flatMap(
    ({ proposal }) =>
      proposal.clients ?? tokens.find(({ name }) => name === proposal.token)?.clients ?? [],
  );
  return {
    state: active.length > 0 ? "active" : accepted.length > 0 ? "destroyed" : "unknown",
    isGenerated: accepted.some((one) => firstDealing(one).protocol === "joint"),
    exposures: records.flatMap((record) =>
      possibleExposures(record).map((one) =>
        accepted.includes(record) ? one : { ...one, isCertain: false },
      ),
    ),
    signers: [...new Set(signers)],
  };
}

/**
 * A compromised client can end a redeal while the shares are on their way, or keep the custodians' answers to itself.
 * `exposuresOf` cannot count that, because nodes of all releases must agree on its result for a guard.
 */
function possibleExposures(record: KeyRecord): KeyExposure[] {
  const recorded = exposuresOf(record);
  const unrecorded = redealsOf(record)
    .filter(({ request, approved, needed }) => "sealingKey" in request && approved.size >= needed)
    .filter(({ request }) => recorded.every(({ client }) => client !== request.client))
    .map(({ request: { client, time }, backup }): KeyExposure => {
      const kind = backup === undefined ? "redealt" : "restored";
      return { kind, client, time, isCertain: false };
    });
  return [...recorded, ...unrecorded];
}
