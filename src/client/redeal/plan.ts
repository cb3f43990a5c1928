/** @module Validates a redeal request, and builds the events of the redeal. */
import { backupHash, type Backup } from "../../custodians/backup.js";
import { HsmError } from "../../errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { custodianSetFields } from "../../keys/backups.js";
import {
  recordIn,
  type CustodianSet,
  type KeyRecord,
  type RedealRequest,
} from "../../keys/key-record.js";
import { proposedNumbers, thresholdKeyOf } from "../../keys/group-key.js";
import { approvalsFor, canReplace } from "../../keys/redeal.js";
import { holderNames } from "../../keys/dealing.js";
import { nextEpoch } from "../../keys/epochs.js";
import { isValidThreshold, schemeOf, type PublicRecord } from "../../scheme/index.js";
import { formatVersion } from "../../streams/fields.js";
import { RedealProposed, RedealWished } from "../../streams/redeals.js";
import { majorityOf } from "../../util/threshold.js";
import { validated } from "../../validation/validate.js";
import type { RedealOptions, RedealWish } from "../api.js";
import { dealingMs } from "../keygen/key-proposal.js";

/** The planned redeal of one key. */
export interface Plan {
  readonly nodes: readonly string[];
  /** The new threshold. */
  readonly threshold: number;
  readonly record: KeyRecord;
  /** Current holders that are permanently gone. */
  readonly lost: readonly string[];
  /** Current holders that can release their shares. `needed` of them must approve. */
  readonly able: readonly string[];
  readonly needed: number;
  readonly clients?: readonly string[];
  /** The custodians of a new backup. */
  readonly guard?: CustodianSet;
  /** For a restore: the backup that is used instead of shares. */
  readonly backup?: OpenedBackup;
}

/** A backup file, with its parsed public fields. */
export interface OpenedBackup {
  readonly path: string;
  readonly bytes: Uint8Array;
  readonly file: Backup;
}

/** @throws HsmError `ERR_INVALID_ARGUMENT`, `ERR_UNSUPPORTED_MECHANISM` if no node would approve the request */
export function planOf(
  cluster: Cluster,
  present: KeyRecord,
  request: RedealWish,
  { lost: named = [], guard, backup }: Pick<RedealOptions, "lost"> & Pick<Plan, "guard" | "backup">,
): Plan {
  const { nodes, clients } = request;
  const isLost = (node: string): boolean =>
    named.includes(node) || cluster.find("node", node)?.retired === true;
  const gone = cluster.nodes.map(({ name }) => name).filter(isLost);
  // After a failed handover or a forged restore, only an earlier dealing has enough shares.
  const earlier = present.others.findLast((one) => canReplace(present, one, gone));
  const record =
    earlier === undefined || backup !== undefined ? present : recordIn(present, earlier);
  const { keyId, label, dealing, proposal } = record;
  const refuse = (text: string): never => {
    throw new HsmError("ERR_INVALID_ARGUMENT", `key ${label} (${keyId.slice(0, 8)}): ${text}`);
  };
  const scheme = schemeOf(proposal);
  if (scheme?.recover === undefined) {
    const text = `${proposal.algorithm} keys of scheme ${proposal.scheme} cannot be redealt`;
    throw new HsmError("ERR_UNSUPPORTED_MECHANISM", text);
  }
  const unknown = nodes.find((node) => cluster.parties.every(({ name }) => name !== node));
  if (unknown !== undefined) refuse(`cluster.toml has no node ${unknown}, or it is retired`);
  if (new Set(nodes).size !== nodes.length) refuse("a node is listed twice");
  const thresholdFor = (requested: number): number => scheme.thresholdFor?.(requested) ?? requested;
  const usual = isValidThreshold(dealing.threshold, nodes.length)
    ? dealing.threshold
    : thresholdFor(majorityOf(nodes.length));
  const { threshold = usual } = request;
  if (nodes.length < 2 || !isValidThreshold(threshold, nodes.length)) {
    refuse(
      `${threshold} of ${nodes.length}: a key needs at least 2 nodes, and its threshold must be a majority of them`,
    );
  }
  const { maxParties = nodes.length } = scheme;
  const signing = thresholdFor(threshold);
  if (signing !== threshold || nodes.length > maxParties) {
    const text = `${proposal.algorithm} keys support at most ${maxParties} nodes, and the nearest supported threshold is ${signing}`;
    refuse(`${threshold} of ${nodes.length}: ${text}`);
  }
  if (scheme.canDeal?.(thresholdKeyOf(proposal), nodes.length) === false) {
    refuse(
      `its public exponent does not work with ${nodes.length} nodes: use fewer nodes, or roll the key over`,
    );
  }
  const outsider = clients?.find((client) => !cluster.mayUse(client, proposal.token));
  if (outsider !== undefined) refuse(`${outsider} is not a client of token ${proposal.token}`);
  const holders = holderNames(dealing);
  const lost = [...new Set([...dealing.parties, ...present.dealing.parties])].filter(isLost);
  const back = lost.find((node) => nodes.includes(node));
  if (back !== undefined)
    refuse(`${back} is lost and cannot receive a new share: leave it out of --nodes`);
  const able = holders.filter((node) => !isLost(node));
  const plan = {
    nodes,
    threshold,
    record,
    lost,
    able,
    ...(clients === undefined ? {} : { clients }),
  };
  if (backup !== undefined) return { ...plan, needed: 0, backup };
  const isWidening = guard !== undefined || clients !== undefined;
  const needed = approvalsFor(dealing, present.dealing, threshold, isWidening);
  if (dealing !== present.dealing && able.length < needed) {
    refuse(`${needed} holders of its earlier shares must approve, but only ${able.length} remain`);
  }
  if (able.length < dealing.threshold) {
    refuse(`a redeal needs ${dealing.threshold} shares, but only ${able.length} nodes have one`);
  }
  if (able.length < needed) {
    const [what, first] =
      clients !== undefined
        ? ["a change of clients", "without --client"]
        : guard === undefined
          ? [
              `lowering the threshold from ${dealing.threshold} to ${threshold}`,
              `with the current threshold of ${dealing.threshold}`,
            ]
          : ["a backup for custodians", "without --custodians"];
    refuse(
      `all ${holders.length} holders must approve ${what}, but ${lost.join(", ")} cannot. First replace the lost nodes in a redeal ${first}`,
    );
  }
  return { ...plan, needed, ...(guard === undefined ? {} : { guard }) };
}

/** The body of `redeal-proposed`, or of `redeal-wished` if it involves custodians or changes the clients. */
export function requestBody(
  cluster: Cluster,
  client: string,
  { nodes, threshold, record, lost, guard, backup, clients }: Plan,
  sealingKey: string,
  reason: string,
  lifetimeMs: number,
): RedealRequest {
  const now = Date.now();
  const body = {
    version: formatVersion,
    type: "redeal-proposed",
    key: record.keyId,
    client,
    proposal: record.dealing.hash,
    threshold,
    parties: nodes,
    identities: nodes.map((node) => cluster.find("node", node)?.identity.text),
    ...(lost.length === 0 ? {} : { lost }),
    reason,
    sealingKey,
    time: new Date(now).toISOString(),
    expires: new Date(now + lifetimeMs).toISOString(),
  };
  if (guard === undefined && backup === undefined && clients === undefined) {
    return validated(RedealProposed, body, "ERR_INVALID_ARGUMENT");
  }
  const custody = {
    type: "redeal-wished",
    ...(guard === undefined ? {} : custodianSetFields(guard)),
    ...(clients === undefined ? {} : { clients }),
    ...(backup === undefined ? {} : { restores: backupHash(backup.bytes) }),
  };
  return validated(RedealWished, { ...body, ...custody }, "ERR_INVALID_ARGUMENT");
}

/** The body of `redealt`: the key's current proposal, with the public numbers of the new shares. */
export function redealtBody(
  client: string,
  { nodes, threshold, clients }: Plan,
  record: KeyRecord,
  redeal: string,
  dealt: PublicRecord,
  enrollmentMs: number,
): object & { readonly expires: string } {
  const now = Date.now();
  const { ...before } = record.proposal;
  const body = {
    ...before,
    // Only a refreshed dealing has these fields.
    verificationRoot: undefined,
    refresh: undefined,
    ...proposedNumbers(dealt),
    ...(clients === undefined ? {} : { clients }),
    type: "redealt",
    redeal,
    epoch: nextEpoch(record),
    client,
    threshold,
    parties: nodes,
    // All nodes must accept, because the old shares will be erased.
    minimum: nodes.length,
    time: new Date(now).toISOString(),
    expires: new Date(now + dealingMs({ enrollmentMs })).toISOString(),
  };
  return body;
}
