/** @module Compares what a guard says about a key with the key's record, and with requests to change its shares. */
import { bundleTypes } from "./ceremony/bundle.js";
import { formatBackup, formatHolders } from "./ceremony/statement-text.js";
import {
  isSameKey,
  statementAlgorithms,
  statementKeyOf,
  type GuardHolders,
  type GuardStatement,
  type StatementKey,
} from "./ceremony/statement.js";
import { possibleDnskeys } from "../dns/dnskey.js";
import { unlessRefused } from "../base/errors.js";
import { custodianFingerprint } from "../identity/custodian.js";
import type { Proposal } from "../streams/wire/key-event.js";
import { jointSchemeOf } from "../scheme/party-schemes.js";
import { identityFingerprint } from "../identity/approvals.js";
import { holderNames, type DealingRecord } from "./dealing.js";
import { exposuresOf } from "./exposure.js";
import {
  isImportedProposal,
  publicNumbersOf,
  openProposedKey,
  toleratedCompromises,
} from "./group-key.js";
import { guardInForce, requiresGuard } from "./guard-record.js";
import {
  dealingsOf,
  type Change,
  type CustodianSet,
  type KeyRecord,
  type Members,
  type PartiesAndThreshold,
  type RedealRequest,
} from "./key-record.js";
import { allowsType, findDnssecMechanism } from "./limits.js";
import { dnskeyOf, publicKeyObject } from "./public-key.js";
import { canRedealFromEarlier, readRequestOptions, repairedHolders } from "./redeal.js";

/** The key as the KSK of a zone, by default with its usual DNSSEC algorithm. Undefined if it cannot have that algorithm. */
export function kskOf(
  proposal: Proposal,
  zone: string,
  algorithm?: number,
): StatementKey | undefined {
  return unlessRefused(() => {
    const usual = dnskeyOf(
      publicKeyObject(publicNumbersOf(openProposedKey(proposal))),
      proposal.hashes,
    );
    const dnskey = possibleDnskeys(usual, proposal).find(
      (one) => one.algorithm === (algorithm ?? usual.algorithm),
    );
    return dnskey && statementKeyOf(zone, dnskey);
  });
}

function isGuardOf({ keyId, zone, key }: GuardStatement, proposal: Proposal): boolean {
  return keyId === proposal.key && isSameKey(key, kskOf(proposal, zone, key.algorithm));
}

/** The `born` line of a guard for this key. */
export function originOf(record: KeyRecord): Pick<GuardStatement, "born" | "dealers"> {
  const [first = record.dealing] = dealingsOf(record);
  const isLocked =
    requiresGuard(first) &&
    !isImportedProposal(first.proposal) &&
    !first.requires.includes("restored");
  const dealers = new Set(exposuresOf(record).map(({ client }) => client));
  return { born: isLocked ? "locked" : "open", dealers: [...dealers].toSorted() };
}

/** The holder lines of a guard for the key's present nodes, or for those after a move. An unknown node has no fingerprint. */
export function holdersOf(
  members: Pick<Members, "find">,
  record: KeyRecord,
  {
    parties,
    threshold,
    custodians,
  }: PartiesAndThreshold & { readonly custodians?: CustodianSet | undefined } = record.dealing,
): GuardHolders {
  const { algorithm, scheme } = record.proposal;
  const backups = record.backups.map(describeBackup);
  if (custodians !== undefined) backups.push(describeBackup(custodians));
  return {
    threshold,
    tolerates: toleratedCompromises({ algorithm, scheme, threshold }),
    nodes: parties.map((name) => ({
      name,
      fingerprint: formatIdentity(members.find("node", name)?.identity.text),
    })),
    backups,
  };
}

/** Why the guard would tell its approvers something untrue about the key, or could not work. Undefined if it fits. */
export function guardMismatch(
  members: Pick<Members, "find">,
  record: KeyRecord,
  guard: GuardStatement,
): string | undefined {
  const { proposal, dealing, owner } = record;
  const { move, nodes, threshold } = guard;
  if (!isGuardOf(guard, proposal)) return "its key line does not match the public key";
  if (owner !== undefined) return "a session key cannot have a guard";
  if (jointSchemeOf(proposal) === undefined)
    return "the key's shares cannot be refreshed without a dealer";
  const { born, dealers } = originOf(record);
  if (guard.born !== born || guard.dealers.join() !== dealers.join()) {
    return `the key was born ${born}, and its dealers are: ${dealers.join(", ") || "none"}`;
  }
  const stranger = move?.lost.find(
    (node) => !dealingsOf(record).some(({ parties }) => parties.includes(node)),
  );
  if (stranger !== undefined) return `${stranger} cannot be declared lost, because it has no share`;
  // Any client can submit an administrators' guard, and could displace others with one that release 0.3.0 skips.
  if (guard.authority !== "approvers" && (move?.survivors ?? move?.repair) !== undefined)
    return "only the approvers of the guard in force can agree to a repair, or to fewer than k holders";
  if (move?.repair !== undefined && move.repair.epoch !== dealing.epoch)
    return `it repairs a share of epoch ${move.repair.epoch}, but the key is at epoch ${dealing.epoch}`;
  const holders = holdersOf(
    members,
    record,
    move === undefined ? dealing : { parties: nodes.map(({ name }) => name), threshold },
  );
  // A move may add custodians, but an earlier backup still opens the key.
  const backups = [...holders.backups];
  if (move !== undefined) backups.push(...guard.backups);
  const expected = formatHolders({ ...holders, backups });
  if (expected.join() !== formatHolders(guard).join())
    return "its threshold, nodes or backups are not those on record";
  return policyMismatch(proposal, guard);
}

/**
 * The nodes that decide on a guard, and how many it takes. If the new holders of a move have failed, those of the earlier
 * dealing do. The guard must then list survivors, so that release 0.3.0 skips it as a whole.
 */
export function findConfirmers(
  record: KeyRecord,
  { move }: GuardStatement,
): { nodes: string[]; needed: number; isEarlier: boolean } {
  const earlier =
    move?.survivors &&
    record.others.findLast((one) => canRedealFromEarlier(record, one, move.lost));
  const dealing = earlier ?? record.dealing;
  const needed = Math.max(dealing.threshold, record.dealing.threshold);
  return { nodes: holderNames(dealing), needed, isEarlier: earlier !== undefined };
}

/** Why the key's policy contradicts the guard. A guard can never be removed, so it would disable the key. */
export function policyMismatch(
  proposal: Proposal,
  {
    zone,
    key,
    lookAhead,
  }: Pick<GuardStatement, "zone" | "lookAhead"> & { readonly key: Pick<StatementKey, "algorithm"> },
): string | undefined {
  const { encoding = "", hash } = findDnssecMechanism(key.algorithm) ?? {};
  if (
    !proposal.encodings.includes(encoding) ||
    (hash !== undefined && !proposal.hashes.includes(hash))
  ) {
    return `the key's policy does not allow DNSSEC algorithm ${key.algorithm}`;
  }
  const { limits } = proposal;
  const ownZone = limits?.zone ?? proposal.zone ?? zone;
  if (ownZone !== zone) return `the key signs only for ${ownZone}`;
  if (limits === undefined) return undefined;
  if (!allowsType(limits, bundleTypes.DNSKEY)) return "the key's limits do not allow DNSKEY RRsets";
  return (limits.maxValidity ?? lookAhead) >= lookAhead
    ? undefined
    : `the key's limits allow a look-ahead of at most ${limits.maxValidity} s`;
}

/** Why no guard fits the key's policy. A locked key would then never sign. */
export function whyNeverGuarded(proposal: Proposal): string | undefined {
  const zone = proposal.limits?.zone ?? proposal.zone ?? ".";
  const fits = (algorithm: number): boolean =>
    findDnssecMechanism(algorithm)?.keyAlgorithm === proposal.algorithm &&
    policyMismatch(proposal, { zone, key: { algorithm }, lookAhead: 1 }) === undefined;
  return statementAlgorithms.some(fits)
    ? undefined
    : "a locked key's policy and limits must allow it to sign DNSKEY RRsets, and not only with SHA-1";
}

/** Why the guard forbids this change of the key's shares. Undefined if it allows it. */
export function changeViolation(
  guard: { readonly id: string; readonly statement: GuardStatement } | undefined,
  change: Change,
): string | undefined {
  if (change.kind === "joint") {
    // Without a guard, this stops a client from locking a key by a refresh.
    return change.request.guard === guard?.id
      ? undefined
      : "the attempt does not name the key's present guard";
  }
  if (guard === undefined) return undefined;
  if (change.kind === "redeal" && change.backup !== undefined) {
    return isListed(guard.statement, change.backup)
      ? undefined
      : "the key's guard does not list these custodians";
  }
  if (change.kind !== "redeal" || change.request.type !== "reshare-proposed") {
    return "a guarded key changes its shares only by resharing, without a dealer";
  }
  return moveViolation(
    guard.statement,
    change.request,
    readRequestOptions(change.request).custodians,
  );
}

/** Why the guard forbids a resharing with this result. Undefined if it allows it. */
export function moveViolation(
  guard: GuardStatement,
  request: PartiesAndThreshold & {
    readonly identities: readonly (string | undefined)[];
    readonly lost?: readonly string[];
  },
  custodians: CustodianSet | undefined,
): string | undefined {
  const { threshold, nodes, move } = guard;
  const { parties, identities, lost = [] } = request;
  const isDescribed =
    request.threshold === threshold &&
    parties.length === nodes.length &&
    nodes.every(
      ({ name, fingerprint }) => formatIdentity(identities[parties.indexOf(name)]) === fingerprint,
    ) &&
    lost.every((node) => move?.lost.includes(node)) &&
    (custodians === undefined || isListed(guard, custodians));
  return isDescribed
    ? undefined
    : "the key's guard describes other nodes, custodians or another threshold: its approvers must approve the move first";
}

/** Whether the request does nothing but the guard's move. A new backup, or other clients, need approvals of their own. */
export function isDescribedMove(guard: GuardStatement, request: RedealRequest): boolean {
  const { custodians, clients, survivors = [] } = readRequestOptions(request);
  return (
    request.type === "reshare-proposed" &&
    (custodians ?? clients) === undefined &&
    survivors.every((node) => guard.move?.survivors?.includes(node)) &&
    moveViolation(guard, request, undefined) === undefined
  );
}

/**
 * Why the guard forbids new shares for the absent nodes. A node that proves no share is as good as a new one, so the approvers
 * must agree, and only for one dealing.
 */
export function repairViolation(
  record: KeyRecord,
  base: DealingRecord,
  absent: readonly string[] | undefined,
): string | undefined {
  const guard = guardInForce(record)?.statement;
  const { nodes = [], epoch } = guard?.move?.repair ?? {};
  const other = repairedHolders(base, absent).find(
    (node) => epoch !== base.epoch || !nodes.includes(node),
  );
  return guard && other && `the key's approvers must first approve a new share for ${other}`;
}

function isListed({ backups }: GuardStatement, set: CustodianSet): boolean {
  return backups.map(formatBackup).includes(formatBackup(describeBackup(set)));
}

function formatIdentity(identity: string | undefined): string {
  if (identity === undefined) return "";
  return unlessRefused(() => identityFingerprint(identity).replaceAll(" ", "")) ?? "";
}

function describeBackup({ custodians, opening }: CustodianSet): GuardHolders["backups"][number] {
  return {
    opening,
    fingerprints: custodians.map((one) => custodianFingerprint(one).replaceAll(" ", "")),
  };
}
