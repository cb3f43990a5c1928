/** @module The rules on the shares of active keys: lost quorums, unusable shares, and keys that must move. */
import { confirmCommand } from "../../../identity/approvals/requests.js";
import { commonOffsetMs } from "../../../client/clocks.js";
import { isLossAccepted, riskPage } from "../../../client/keys/key-loss.js";
import {
  isBackedUp,
  isLoss,
  lackOf,
  signersOf,
  type KeyMargin,
  type LackCause,
} from "../../../client/keys/margins.js";
import { mayLogIn } from "../../../identity/membership.js";
import { holderNames } from "../../../keys/dealing.js";
import { guardInForce } from "../../../keys/guard-record.js";
import type { KeyRecord } from "../../../keys/key-record.js";
import { successionOf, whyNotAutomatic } from "../../../keys/replacement.js";
import { groupKeys, keysText } from "../../../base/util/key-groups.js";
import type { WarningCode } from "../../findings.js";
import { listMargins, measureMargins } from "../reserves.js";
import { oncePerView, type View } from "../view.js";
import { listActive, warnOfKeys, type Findings, type KeyText, type Rule } from "./rule.js";

interface Key extends KeyMargin {
  readonly record: KeyRecord;
}

export const shareRules: readonly Rule[] = [
  eachMargin("key-needs-restore", describeLoss),
  eachMargin("key-without-quorum", describeQuorum),
  eachMargin("key-without-client", describeClients),
  checkNodeShares,
  eachMargin("key-not-moved", describeMove),
  eachMargin("key-at-risk", describeRisk),
];

const recover = "run thsm cluster recover (docs/repair/recovery.md)";
const restore = "thsm backup restore (docs/keys/backup.md)";
const replacePage = "(docs/operate/members.md, “Replace a node”)";
const replace = `thsm cluster change --replace NODE --lost ${replacePage}`;

/** This host's wrong clock is no reason to repair nodes or to restore keys, so these margins ignore it. */
const listKeys = oncePerView((view): Map<string, Key> => {
  const offsetMs = commonOffsetMs(view.nodes);
  const margins = offsetMs === undefined ? listMargins(view) : measureMargins(view, offsetMs);
  const records = new Map(listActive(view).map((one) => [one.keyId, one]));
  const keys = new Map<string, Key>();
  for (const margin of margins) {
    const record = records.get(margin.keyId);
    if (record) keys.set(margin.keyId, { ...margin, record });
  }
  return keys;
});

function eachMargin(code: WarningCode, describe: (key: Key, view: View) => KeyText): Rule {
  return function* (view) {
    const keys = listKeys(view);
    for (const finding of warnOfKeys(code, [...keys.values()], (key) => describe(key, view))) {
      const { lacking = [] } = keys.get(finding.keys?.[0] ?? "") ?? {};
      const runOn = lacking.flatMap(({ node, cause }) => (cause === "retired" ? [] : node));
      // The other warnings are not repaired on the nodes.
      const isOnNodes = code === "key-needs-restore" || code === "key-without-quorum";
      yield isOnNodes ? { ...finding, runOn } : finding;
    }
  };
}

/** Completes the advice to redeal a key. */
export function adviseOnGuard(record: KeyRecord): string {
  return guardInForce(record)
    ? ". For a guarded key, add --dir DIR, and have its approvers approve each move (docs/keys/guards.md)"
    : "";
}

/** Whether the key must outlast the loss of disks. */
export function isPrecious({ keyId, owner, proposal }: KeyRecord, { config }: View): boolean {
  return !owner && !isLossAccepted(config?.acceptKeyLoss ?? [], proposal.token, keyId);
}

function listLacks(lacking: Key["lacking"]): string {
  return lacking.map(({ node, cause }) => `${node}: ${cause}`).join(", ");
}

function adviseRestore({ hasBackup }: Key): string {
  return hasBackup ? `run ${restore}` : "replace the key, because it has no backup";
}

function describeLoss(key: Key): KeyText {
  if (!key.needsRestore) return false;
  const lost = key.lacking.filter(({ cause }) => isLoss(cause));
  const left = key.usable.length + key.lacking.length - lost.length;
  const start = `: only ${left} of the ${key.sharesNeeded} necessary shares ${left === 1 ? "is" : "are"} left (${listLacks(lost)})`;
  const nodes = lost.flatMap(({ node, cause }) => (cause === "retired" ? [] : node));
  if (nodes.length === 0)
    return `${start}, so a redeal is impossible. Put the retired nodes back, or ${adviseRestore(key)}`;
  // A node reports a file that it may not open as damaged, and one on an unmounted disk as missing.
  return `${start}. First run thsm doctor on ${nodes.join(", ")}: a share file that is only inaccessible is not lost. If the files are lost, ${adviseRestore(key)}`;
}

function describeQuorum(key: Key): KeyText {
  const { needsRestore, spare, threshold, sharesNeeded, usable, lacking } = key;
  const count = (wanted: LackCause): number =>
    lacking.filter(({ cause }) => cause === wanted).length;
  if (needsRestore || spare >= 0 || count("no-client") > 0) return false;
  if (signersOf(key).length >= threshold)
    return ` can sign at most as long as the nodes that have their shares in memory keep running (${listLacks(lacking)})`;
  if (spare + count("rate-limited") >= 0)
    return " cannot sign for now, because the rate limit is reached. If you do not expect so many signatures, run thsm audit list";
  const start = ` cannot sign: ${usable.length} of the ${threshold} necessary nodes can (${listLacks(lacking)})`;
  if (count("retired") === lacking.length)
    return `${start}. It is not lost, and signs again once it has moved to new nodes`;
  const otherwise =
    usable.length < sharesNeeded ? `. If fewer shares are left, ${adviseRestore(key)}` : "";
  return `${start}. Start or repair those nodes; after a boot, wait a minute. Only if they are lost, replace them with ${replace}: any ${sharesNeeded} holders can then reshare the key${otherwise}`;
}

/** The name of a retired client cannot be used again. */
function describeClients({ token, lacking, record }: Key, { cluster }: View): KeyText {
  if (!lacking.some(({ cause }) => cause === "no-client")) return false;
  const start = ": no client may sign.";
  const add = `to token ${token} with thsm cluster change --token`;
  const allowed = record.proposal.clients?.filter(
    (name) => cluster.find("client", name)?.retired === false,
  );
  if (allowed?.length !== 0) return `${start} Add ${allowed?.join(" or ") ?? "a client"} ${add}`;
  const [client] = cluster.tokens.find(({ name }) => name === token)?.clients ?? [];
  const where = client ? `Run on ${client}` : `Add a new client ${add}, and run there`;
  return `${start} The key allows only retired clients. ${where}: thsm key redeal KEY --client ${client ?? "NAME"}`;
}

function describeMove({ needsRestore, lacking, record }: Key, { cluster, nowMs }: View): KeyText {
  if (needsRestore) return false;
  const holders = holderNames(record.dealing);
  const replaced = holders
    .flatMap((name) => cluster.find("node", name) ?? [])
    .filter(({ replacedBy }) => replacedBy);
  if (replaced.length === 0) {
    const retired = lacking.flatMap(({ node, cause }) => (cause === "retired" ? node : []));
    if (retired.length === 0) return false;
    return `: the share of retired node ${retired.join(", ")} is still valid, and no other node has taken its place. Run thsm key move, or thsm key redeal --all ${replacePage}${adviseOnGuard(record)}`;
  }
  const moves = replaced.map(
    ({ name, replacedBy, loginUntil }) =>
      `from ${name} to ${replacedBy}${loginUntil ? ` before ${loginUntil}` : ""}`,
  );
  const nodes = successionOf(cluster, record)?.nodes;
  const reason = nodes ? whyNotAutomatic(cluster, record) : "its other nodes have changed too";
  const command = `thsm key redeal KEY${nodes ? ` --nodes ${nodes.join()}` : ""}`;
  const lost = replaced.filter((one) => !mayLogIn(one, nowMs));
  const approvals = Math.min(record.dealing.threshold, holders.length - lost.length);
  const advice = reason
    ? `No daemon does this, because ${reason}. Run ${command}`
    : `A daemon does this once all new holders are up, ${approvals} holders have run thsm node approve, and every daemon of the token is unlocked (stayUnlocked in pkcs11d.toml). Otherwise run ${command} on a name server`;
  return `: a share must still move ${moves.join(", and ")}. ${advice}${adviseOnGuard(record)}`;
}

function describeRisk(key: Key, view: View): KeyText {
  if (key.spareShares !== 0 || isBackedUp(key) || !isPrecious(key.record, view)) return false;
  const remedy = key.lacking.some(({ cause }) => isLoss(cause))
    ? "Replace the lost shares now"
    : "Use thsm key redeal to add a node or a backup, or accept the risk with acceptKeyLoss";
  return `: one more lost disk destroys the key, which has no spare share and no ${key.hasBackup ? "known copy of its " : ""}backup. ${remedy} (${riskPage})${adviseOnGuard(key.record)}`;
}

/** The words between the node and the keys, and after the keys. The remedy for a loss follows. */
const lackWords: Partial<Record<LackCause, [before: string, after: string]>> = {
  missing: [
    "lacks its share of",
    `: if the NATS store was rolled back, ${recover}; otherwise put the file back and restart the node, or`,
  ],
  damaged: [
    "cannot read its share of",
    ", because the file is deleted, damaged or inaccessible: see share-damaged in the node's log, then repair the file or",
  ],
  "in-memory": [
    "has its share of",
    " only in memory, because the file is deleted, damaged or inaccessible: do not restart the node before you repair the file or",
  ],
  stopped: [
    "has stopped signing with",
    " after a faulty computation: check its memory, then restart the node",
  ],
  "cluster-file": [
    "does not regard",
    ` as active: give it the current cluster.toml and restart it, or ${recover} if the NATS store was rolled back`,
  ],
  "rate-limited": ["refuses", " for now, because the rate limit is reached"],
  unsupported: ["runs a release that lacks a feature required by", ". Upgrade the node"],
  "variable-time": [
    "refuses",
    ", because it has no constant-time arithmetic for ECDSA: install a 64-bit build for its machine, and restart the node",
  ],
  unconfirmed: ["has locked", `: run ${confirmCommand} on that node`],
  "rate-file": [
    "refuses",
    ", because it cannot read or write the rate limit's file in the directory rates of its dataDir",
  ],
};

/** How a node gets a new share in place of a lost one. */
function adviseRepair(key: Key | undefined, { cluster }: View): string {
  if (key === undefined) return "run thsm key redeal";
  if (key.needsRestore) return adviseRestore(key);
  // Fewer than k holders may reshare the key only once the roster has retired the others.
  if (key.spareShares + key.sharesNeeded < key.threshold) return `replace the node with ${replace}`;
  const { parties } = key.record.dealing;
  const serving = parties.filter((node) => cluster.find("node", node)?.retired === false);
  const flags = key.lacking
    .filter(({ node, cause }) => isLoss(cause) && serving.includes(node))
    .map(({ node }) => ` --repair ${node}`);
  if (serving.length < parties.length) flags.push(` --nodes ${serving.join()}`);
  return `run thsm key redeal KEY${flags.join("")}${adviseOnGuard(key.record)}`;
}

function* checkNodeShares(view: View): Findings {
  if (view.tracker === undefined) return;
  const active = listKeys(view);
  const records = new Map(view.records.map((one) => [one.keyId, one]));
  const nameKeys = (ids: readonly string[]): string =>
    keysText(ids.map((keyId) => records.get(keyId) ?? { keyId }));
  for (const [node, { unusable, unrecorded }] of [...view.nodeReports].toSorted(([a], [b]) =>
    a.localeCompare(b),
  )) {
    for (const [cause, shares] of Map.groupBy(unusable, (one) => lackOf(one.cause))) {
      const [before, after] = lackWords[cause] ?? [];
      const ids = shares.map(({ key }) => key);
      const groups = groupKeys(ids, (id) =>
        isLoss(cause) ? ` ${adviseRepair(active.get(id), view)}` : "",
      );
      for (const [remedy, keys] of groups) {
        const text = `node ${node} ${before} ${nameKeys(keys)}${after}${remedy}`;
        yield { code: "share-unusable", node, keys, text };
      }
    }
    const text = `node ${node} has a share of ${nameKeys(unrecorded)} that THSM_KEY has no record of, or that is damaged: if the NATS store was lost or rolled back, ${recover}; if the node's cluster.toml is outdated, replace it. If the key signs, run thsm node erase on that node, but only if you ordered a redeal or a restore to replace that share, or a failed refresh or redeal has left it. Until then, no refresh protects this node`;
    if (unrecorded.length > 0) yield { code: "share-unrecorded", node, keys: unrecorded, text };
  }
}
