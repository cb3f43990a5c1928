/** @module What a member knows of every key without unpacking its record. Pure. */
import { hash as digest } from "node:crypto";
import { Proposal } from "../streams/wire/key-event.js";
import { omitUndefined } from "../base/util/defined-fields.js";
import { hasWeakBackup, presentBackup } from "./backups.js";
import { isBlank, isConfirmable, newDealing, wasActivated, type DealingRecord } from "./dealing.js";
import { dnskeyNameOf } from "./group-key.js";
import { needsGuard } from "./guard-record.js";
import { newRecord } from "./key-life.js";
import { dealingWith, jointsOf, type KeyRecord } from "./key-record.js";

type Attributes = "label" | "id" | "publicNames" | "isPublicRemoved" | "owner" | "ends";

export interface KeySummary extends Pick<KeyRecord, "keyId" | "state" | Attributes> {
  readonly token: string;
  readonly algorithm: string;
  /** The zone to which the nodes limit the key. */
  readonly zone?: string;
  /** A digest of the public key, while the key is proposed or active. */
  readonly keyDigest?: string;
  readonly letGo: readonly string[];
  /** The time in the proposal of the dealing that signs. */
  readonly dealtAt: string;
  readonly hasOpenChange: boolean;
  /** The hashes of its dealings. The first one signs. */
  readonly dealings: readonly string[];
  /** The nodes that have yet to accept, confirm or erase a share. */
  readonly awaits: readonly string[];
  /** False if the record has something that its outline lacks, and that a node or a report may have to act on. */
  readonly isPlain: boolean;
}

export function summarizeKey(record: KeyRecord): KeySummary {
  const { keyId, state, label, id, publicNames, isPublicRemoved, owner, ends, proposal } = record;
  const hasOpenChange = record.changes.some(({ end }) => end === undefined);
  const dealings = [record.dealing, ...record.others];
  return {
    keyId,
    state,
    label,
    id,
    publicNames,
    isPublicRemoved,
    owner,
    ends,
    token: proposal.token,
    algorithm: proposal.algorithm,
    ...omitUndefined({ zone: proposal.zone, keyDigest: keyDigestOf(record) }),
    letGo: [...record.letGo],
    dealtAt: proposal.time,
    hasOpenChange,
    dealings: dealings.map(({ hash }) => hash),
    awaits: [...new Set(dealings.flatMap((one) => listAwaitedNodes(record, one)))],
    isPlain: !hasOpenChange && hasNoExtras(record),
  };
}

/** `publicKey` is a result of `dnskeyNameOf`. */
export function digestPublicKey(publicKey: string): string {
  return digest("sha256", publicKey, "buffer").toString("base64url", 0, 16);
}

/** A dealing has many events, and parsing its points costs more than applying one. */
const keyDigests = new WeakMap<Proposal, string | undefined>();

function keyDigestOf({ state, proposal }: KeyRecord): string | undefined {
  if (state !== "proposed" && state !== "active") return undefined;
  return keyDigests.getOrInsertComputed(proposal, () => {
    const publicKey = dnskeyNameOf(proposal);
    return publicKey === undefined ? undefined : digestPublicKey(publicKey);
  });
}

/** Whether a report on the key would be incomplete with only its outline. */
export function needsRecord({ isPlain, awaits }: KeySummary): boolean {
  return !isPlain || awaits.length > 0;
}

function listAwaitedNodes(record: KeyRecord, dealing: DealingRecord): string[] {
  const { parties, proposal, absent, holders, confirmed, knowZone, erased, lost } = dealing;
  if (isBlank(proposal)) return [];
  const signs = record.state === "active" && dealing === record.dealing;
  const isReady = (party: number): boolean =>
    holders.includes(party) &&
    (confirmed.has(party) || !isConfirmable(dealing)) &&
    (knowZone.has(party) || proposal.zone === undefined);
  return parties.filter((node, i) =>
    signs ? !isReady(i + 1) && !absent.includes(node) : !erased.has(i + 1) && !lost.includes(node),
  );
}

function hasNoExtras(record: KeyRecord): boolean {
  const { state, proposal, statements, vetoes, destructions, retentions } = record;
  if (needsGuard(record) || statements.length + vetoes.length > 0) return false;
  if (state !== "active") return true;
  return (
    !record.isUndestroyable &&
    !hasWeakBackup(record) &&
    destructions.length + retentions.length === 0 &&
    // The size of a reshared RSA key's shares limits further resharings.
    (proposal.algorithm !== "rsa" || proposal.public === undefined) &&
    // Custodians may have envelopes from an attempt that failed.
    jointsOf(record).every(
      (one) =>
        one.custodians === undefined || wasActivated(dealingWith(record, one.dealing)?.state),
    )
  );
}

/** What a key has in common with the others of its kind: its algorithm, token, holders and custodians. */
interface KeyShape extends Pick<KeyRecord, "state" | "wasGuarded" | "owner" | "backups"> {
  readonly terms: Record<string, unknown>;
  readonly sharing: Partial<DealingRecord>;
  readonly confirmed: readonly number[];
}

export function extractShape(record: KeyRecord): KeyShape {
  const { client, token, algorithm, scheme, imported, clients, modulus } = record.proposal;
  const { kind, protocol, state, epoch, requires, threshold, parties } = record.dealing;
  const { absent, holders, everHolders, confirmed } = record.dealing;
  const backup = presentBackup(record);
  const terms = { client, token, algorithm, scheme, imported, clients, epoch, threshold, parties };
  return {
    state: record.state,
    wasGuarded: record.wasGuarded,
    owner: record.owner && "a session",
    backups: backup === undefined ? [] : [{ ...backup, hash: "", dealing: "", time: "" }],
    // Only the size of the modulus remains.
    terms: { ...terms, modulus: modulus?.slice(0, 1).padEnd(modulus.length, "A") },
    sharing: { kind, protocol, state, requires, absent, holders, everHolders },
    confirmed: [...confirmed].toSorted((one, other) => one - other),
  };
}

/** The shape as a record, for the rules that judge quorums and custody. It has no names, hashes or public values. */
export function buildOutline({ terms, sharing, confirmed, ...key }: KeyShape): KeyRecord {
  const proposal = Object.assign(new Proposal(), terms, { type: "proposed" } as const);
  const dealing = { ...newDealing(proposal, ""), ...sharing, confirmed: new Set(confirmed) };
  return { ...newRecord(proposal, "", true), ...key, dealing, changes: [] };
}
