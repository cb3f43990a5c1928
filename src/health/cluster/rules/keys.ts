/** @module The rules on the life of keys: their generation, refreshes, redeals, and the shares that those leave behind. */
import { defaultMinimum, mayUseQuorum, sharingOfNew } from "../../../client/keygen/minimum.js";
import { lossWarning, riskPage } from "../../../client/keys/key-loss.js";
import { commonOffsetMs } from "../../../client/clocks.js";
import { isEcdsa } from "../../../dns/ecdsa-curves.js";
import { unlessRefused } from "../../../base/errors.js";
import { hasWeakBackup, presentBackup } from "../../../keys/backups.js";
import {
  needsResharing,
  neverHolders,
  nodesWithShare,
  receiverNames,
  requiresRoundTags,
} from "../../../keys/dealing.js";
import { findRetention } from "../../../keys/destruction.js";
import { isImportedProposal } from "../../../keys/group-key.js";
import { needsGuard } from "../../../keys/guard-record.js";
import { openJoints } from "../../../keys/joint.js";
import { jointsOf, redealsOf, type KeyRecord } from "../../../keys/key-record.js";
import { isExpired } from "../../../keys/redeal.js";
import { openRefreshes } from "../../../keys/refresh.js";
import { latecomerOf } from "../../../keys/replacement.js";
import {
  replacesWithoutProofs,
  unconfirmedNodes,
  unprovenAdvice,
} from "../../../keys/settlement.js";
import { thresholdKeyOf } from "../../../keys/threshold-key.js";
import { jointSchemeOf } from "../../../scheme/party-schemes.js";
import { schemeOf } from "../../../scheme/schemes.js";
import { dayMs } from "../../../base/util/durations.js";
import { keyText } from "../../../base/util/key-groups.js";
import { isGenerated, verifiedKeys } from "../key-state.js";
import { listWorkingNodes } from "../reserves.js";
import type { OlderShares } from "../types.js";
import type { View } from "../view.js";
import { eachKey, listActive, warnOfKeys, type Findings, type KeyText, type Rule } from "./rule.js";
import { adviseOnGuard, isPrecious } from "./shares.js";

export const keyRules: readonly Rule[] = [
  checkOlderShares,
  eachKey("key-lacks-shares", describeFewShares),
  eachKey("redeal-unfinished", describeRedeal),
  eachKey("refresh-unfinished", describeRefresh),
  eachKey("refresh-unfinished", describeAge),
  checkConfirmations,
  eachKey("resharing-limit", describeResharings),
  eachKey("key-lacks-tags", describeTags),
  checkRollovers,
];

const page = "docs/keys/keys.md, “Generate a key while nodes are down”";

export function listOlderShares(view: View): OlderShares[] {
  return listActive(view).flatMap((record) => {
    const { keyId, label, name, dealing, others } = record;
    return others.flatMap((older) => {
      const nodes = older.state === "proposed" ? [] : nodesWithShare(older);
      if (nodes.length === 0) return [];
      const keeping = nodes.filter((node) => findRetention(record, node, older.hash) !== undefined);
      return {
        keyId,
        label,
        epoch: older.epoch,
        nodes,
        unconfirmed: unconfirmedNodes(dealing),
        ...(name && { name }),
        ...(keeping.length > 0 && { keeping }),
        ...(replacesWithoutProofs(dealing, older) && { isUnproven: true }),
      };
    });
  });
}

function* checkOlderShares(view: View): Findings {
  for (const older of listOlderShares(view)) {
    for (const words of describeOlder(older, view)) {
      const text = `key ${keyText(older)} has newer shares, but ${words}`;
      yield { code: "older-shares", text, keys: [older.keyId] };
    }
  }
}

export function* describeOlder(older: OlderShares, view: View): Iterable<string> {
  const { keyId, epoch, nodes, isUnproven } = older;
  const awaited = older.unconfirmed.join(", ");
  if (awaited || isUnproven) {
    yield awaited
      ? `the shares of epoch ${epoch} are kept until ${awaited} has confirmed its new share: start or replace that node. Do not erase them (docs/repair/recovery.md)`
      : `those of epoch ${epoch} remain on ${nodes.join(", ")}, and are still usable. ${unprovenAdvice}`;
    return;
  }
  // A node that is down may have missed the proofs since its report. It then erases the share when it starts.
  const isKeeping = (node: string): boolean =>
    older.keeping?.includes(node) === true &&
    view.nodes.every((one) => one.node !== node || one.alive);
  const [keeping, others] = [nodes.filter(isKeeping), nodes.filter((node) => !isKeeping(node))];
  if (others.length > 0)
    yield `${others.join(", ")} still has a share of epoch ${epoch}: start that node, or replace it if it is permanently gone (docs/operate/members.md, “Replace a node”)`;
  if (keeping.length > 0)
    yield `${keeping.join(", ")} deliberately keeps a share of epoch ${epoch}. If the newer shares were dealt with your consent, and the key has signed since then, run thsm node erase ${keyId} on that node. Otherwise erase nothing and see docs/repair/recovery.md, “After a restore that nobody ordered”`;
}

function describeFewShares(record: KeyRecord, { cluster }: View): KeyText {
  if (record.owner) return false;
  const { everHolders, parties, threshold } = record.dealing;
  const isWeak = hasWeakBackup(record);
  const redeal = `run thsm key redeal KEY${isWeak ? ", with --custodians and --backup for a new backup" : ""}`;
  const end = `(${page})${adviseOnGuard(record)}`;
  if (everHolders.length >= defaultMinimum(parties.length, threshold))
    return (
      isWeak &&
      `: the backup has no spare envelope, so one compromised node may have spoiled it: ${redeal} ${end}`
    );
  const risk = isWeak ? ", and one compromised holder can destroy it" : "";
  const when =
    isWeak || latecomerOf(cluster, record) === undefined
      ? "When all nodes are up"
      : "A daemon adds the share once all nodes are up, and every daemon of the token is unlocked. If this warning stays";
  return `: ${neverHolders(record.dealing).join(", ")} got no share, so the key tolerates fewer failures${risk}. ${when}, ${redeal}. Until then, publish no DS record for it ${end}`;
}

/** Only work on a key's current shares counts: a later redeal or refresh settles what was left open before it. */
function describeRedeal(record: KeyRecord, { nowMs }: View): KeyText {
  const open = redealsOf(record).filter(
    ({ end, request }) => !end && request.proposal === record.dealing.hash,
  );
  const waiting = open.find((one) => !one.backup && !isExpired(one, nowMs));
  if (waiting)
    return `: a redeal by client ${waiting.request.client} is not finished, and ${waiting.approved.size} of ${waiting.needed} nodes have approved it. Review it with thsm node approve. If nobody ordered it, run thsm node reject, and treat that client as compromised`;
  const attempted = jointsOf(record).map(({ parent }) => parent);
  const cut = open.find(
    (one) => (one.released.size > 0 || attempted.includes(one.hash)) && isExpired(one, nowMs),
  );
  return cut && `: a redeal by client ${cut.request.client} was interrupted. Run it again`;
}

function describeRefresh(record: KeyRecord, { nowMs }: View): KeyText {
  const joints = openJoints(record).filter(({ purpose }) => purpose === "refresh");
  const cut = [...openRefreshes(record), ...joints].find(
    ({ request }) =>
      request.proposal === record.dealing.hash && nowMs >= Date.parse(request.expires),
  );
  return (
    cut && `: a refresh by client ${cut.request.client} was interrupted. Run thsm key refresh again`
  );
}

/** Daemons refresh these keys every 90 days by default. An offline KSK has no daemon, so this is its reminder. */
function describeAge(record: KeyRecord, view: View): KeyText {
  const { proposal, dealing } = record;
  const isRefreshed =
    view.cluster.isProduction &&
    isPrecious(record, view) &&
    presentBackup(record) !== undefined &&
    !(proposal.algorithm === "rsa" && isImportedProposal(proposal));
  return (
    isRefreshed &&
    view.nowMs - Date.parse(dealing.proposal.time) > 180 * dayMs &&
    `: no refresh has succeeded for 180 days, so old copies of the nodes' disks are still valid. Run thsm key refresh on a client of token ${proposal.token}`
  );
}

function checkConfirmations({ records }: View): Findings {
  const generated = records.filter(isGenerated);
  const newest = generated.slice(-verifiedKeys);
  return warnOfKeys("key-unconfirmed", generated, (record) => {
    const { dealing } = record;
    const nodes = newest.includes(record)
      ? unconfirmedNodes(dealing)
      : receiverNames(dealing).filter(
          (node) => !dealing.confirmed.has(dealing.parties.indexOf(node) + 1),
        );
    return (
      nodes.length > 0 &&
      `: ${nodes.join(", ")} has not confirmed its share, so do not publish a DS record yet. Start that node. If it is running, see docs/keys/keys.md, “Replace a lost share”`
    );
  });
}

function describeResharings(record: KeyRecord): KeyText {
  const { proposal, dealing } = record;
  // An RSA key has this field only after a resharing. Most keys can skip the slow computation.
  if (proposal.public === undefined || !needsResharing(dealing)) return false;
  const left = unlessRefused(() =>
    jointSchemeOf(proposal)?.resharingsLeft?.(thresholdKeyOf(proposal)),
  );
  if (left === undefined || left > 2) return false;
  const shorten = needsGuard(record)
    ? ""
    : ", or shorten them with thsm key redeal KEY --dealer, which reconstructs the key on that machine";
  return `: the shares grow with each resharing, and allow ${left} more. Roll the key over${shorten}`;
}

function describeTags({ owner, proposal, dealing, others }: KeyRecord): KeyText {
  if (owner || !isEcdsa(proposal.algorithm)) return false;
  const risk = "so copies of the nodes' identity keys can reveal the private key";
  if (!requiresRoundTags(dealing))
    return `: round tags are not required, ${risk}. Once all machines are upgraded, run thsm key refresh --require-tags on a client of token ${proposal.token}`;
  // Nodes sign with earlier shares until they have erased them. Those of an unfinished dealing answer test requests.
  const nodes = new Set(others.filter((one) => !requiresRoundTags(one)).flatMap(nodesWithShare));
  if (nodes.size === 0) return false;
  return `: earlier shares without round tags remain on ${[...nodes].join(", ")}, ${risk}. Start all of the key's nodes. If the shares stay, run thsm node erase there without a key id to see why`;
}

/**
 * Keys that can sign, but whose successors cannot be generated. The asking member knows no other client's settings, so it
 * assumes that a successor gets a backup if the token's newest key has one.
 */
function checkRollovers(view: View): Findings {
  const { cluster, client, name, config } = view;
  const sound = listWorkingNodes(view, commonOffsetMs(view.nodes));
  const working = cluster.parties.filter((one) => sound.includes(one.name)).length;
  // People roll a guarded key, and can wait for the nodes.
  const rolled = listActive(view).filter((one) => !one.owner && !needsGuard(one));
  const newest = new Map(rolled.map((one) => [one.proposal.token, presentBackup(one)]));
  // By token: today's failures in a row, as when a running node disrupts the generation.
  const failures = new Map<string, number>();
  for (const { state, token, dealtAt } of view.summaries) {
    const isFailure = state === "abandoned" && Date.parse(dealtAt) >= view.nowMs - dayMs;
    if (state !== "proposed") failures.set(token, isFailure ? (failures.get(token) ?? 0) + 1 : 0);
  }
  const start = ": a rollover will stop the zone, because";
  return warnOfKeys("rollover-blocked", rolled, ({ proposal, dealing }) => {
    if (working < dealing.threshold) return false;
    const backup = newest.get(proposal.token);
    const settings =
      client && cluster.mayUse(name, proposal.token)
        ? {
            threshold: client.threshold,
            minimumAccepted: client.minimumAccepted,
            backup: view.backup,
          }
        : { backup: backup && { ...backup, directory: "" } };
    const { threshold, minimum } = sharingOfNew(cluster, settings, schemeOf(proposal));
    const needed = mayUseQuorum(cluster.keys, threshold, settings) ? threshold : minimum;
    if (
      cluster.isProduction &&
      !settings.backup &&
      lossWarning(proposal, threshold, minimum, config?.acceptKeyLoss)
    )
      return `${start} clients refuse a new key that one lost disk would destroy (${riskPage})`;
    if (working < needed)
      return `${start} a new key needs ${needed} nodes, and ${working} work. Start the others, or see ${page}`;
    return (
      (failures.get(proposal.token) ?? 0) >= 2 &&
      `${start} the token's last attempts to generate a key have failed. The client's log has the reason (${page})`
    );
  });
}
