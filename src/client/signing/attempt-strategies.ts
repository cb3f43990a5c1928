/**
 * @module The two strategies by which a signing run obtains a quorum. RSA shares from different requests combine,
 * so a run adds parties until it has enough. Ed25519 and ECDSA shares combine only within one request, so each
 * attempt asks a whole quorum.
 */
import { ascending } from "../../base/util/threshold.js";
import type { Attempts } from "./attempts.js";
import { anotherQuorum, selectNodes } from "./node-selection.js";

/** The parties of the next attempt, or none if the run should wait. Those in `coming` are expected to answer. */
export function chooseParties(attempts: Attempts, coming: readonly number[]): number[] {
  const { key, record } = attempts.work;
  const nodes = key.mixesAttempts ? addParties(attempts, coming) : restartQuorum(attempts, coming);
  return ascending(nodes.map((node) => record.dealing.parties.indexOf(node) + 1));
}

/** Keeps all shares, and asks only as many further parties as are missing. */
function addParties(attempts: Attempts, coming: readonly number[]): readonly string[] {
  const { work, keptShares, startedMs, waitingFor, nodeOf, isCulprit, isAlive } = attempts;
  // If k answers do not combine, one more is needed to identify the invalid share.
  const missing = Math.max(1, work.key.threshold - (keptShares?.contributors ?? 0));
  const wanted = missing - coming.length;
  if (wanted <= 0) return [];
  // These parties are worth waiting for before a culprit is asked. That wait ends at half the timeout.
  const isEarly = Date.now() - startedMs < work.deadlineMs - Date.now();
  const pending = [...waitingFor.keys()].filter((party) =>
    isCulprit(nodeOf(party)) ? !attempts.isLate(party) : isEarly && isAlive(party),
  );
  const open = rankAskable(attempts);
  return selectNodes({ open, wanted, missing, pending: pending.length, isCulprit });
}

/** Discards the shares of a failed attempt, and asks another whole quorum. */
function restartQuorum(attempts: Attempts, coming: readonly number[]): readonly string[] {
  const { work, bus, all, waitingFor, disputes, nodeOf, isCulprit, isAlive } = attempts;
  const { threshold, anyQuorum } = work.key;
  const last = all.at(-1);
  if (last !== undefined) {
    const { fields, tracker } = last;
    const silent = coming.filter(
      (party) => fields.parties.includes(party) && !tracker.hasAnswered(party),
    );
    // An attempt has failed if too few valid answers are still possible, or if all have arrived and do not combine.
    if (silent.length > 0 && tracker.contributors + silent.length >= threshold) return [];
  }
  const open = rankAskable(attempts);
  const busy = [...waitingFor]
    .filter(([party, attempt]) => isAlive(party) && attempts.isWithinLimit(attempt))
    .map(([party]) => nodeOf(party));
  return anotherQuorum({
    open,
    busy: busy.filter((node) => !open.includes(node)),
    threshold,
    tried: all
      .filter(({ renewAtMs }) => Date.now() < renewAtMs)
      .map(({ fields }) => fields.parties.map(nodeOf)),
    disputes: [...disputes.keys()],
    recent: bus.health.disputes.recent,
    isCulprit,
    isAlive: (node) => bus.health.isAlive(node),
    isReady: (node) => bus.health.isReady(node),
    anyQuorum,
  });
}

function rankAskable(attempts: Attempts): string[] {
  return attempts.bus.health.rank(attempts.listAskable().map(attempts.nodeOf));
}
