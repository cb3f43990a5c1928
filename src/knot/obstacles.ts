/** @module The reasons for which a takeover would break a zone, each with its way out. */
import { listText } from "../base/util/key-groups.js";
import { isAnchored } from "../dns/apex.js";
import { absolute } from "../dns/names.js";
import { conflictOf, isAuthentic, misfitOf, tagsOf } from "./fit.js";
import type { ListedKey } from "./key-lists.js";
import type { Report } from "./report.js";
import type { Policy, Zone } from "./setup.js";
import type { Survey } from "./signer.js";
import { mayUseNsec3, newestOf, type Delegation, type Version } from "./versions.js";

export interface Obstacle {
  readonly zone?: string;
  readonly reason: string;
  readonly remedy: string;
  /** The flag that the remedy names first. */
  readonly flag?: string;
}

export const readLog = "Read Knot's log, and run thsm doctor. --except ZONE leaves a zone out.";
export const force =
  "If nothing else helps, --force ZONE publishes this signer's keys anyway: see docs/guides/standby.md for the price.";
const adopt = {
  remedy:
    "If this signer has missed a change of keys, add --adopt-keys. If another signer still signs the zone, see docs/guides/shadow.md. --except ZONE leaves a zone out.",
  flag: "--adopt-keys",
};

export const nsec3Obstacle: Obstacle = {
  reason:
    "the zone uses NSEC3, or that could not be checked, and this signer's policy would let anyone list its names",
  remedy: "Add nsec3=on to the policy of both signers. You can change it after the takeover.",
};

/** Only a zone's first takeover refuses this, because a later one ends an outage. A standby must therefore report it beforehand. */
export async function nsec3Faults(
  { setup, published }: Survey,
  { zones }: Report,
): Promise<string[]> {
  const standby = new Set(zones.flatMap(({ zone, role }) => (role === "standby" ? zone : [])));
  const plain = setup.zones.filter(({ name, policy }) => standby.has(name) && !policy.hasNsec3);
  // A silent secondary would delay the round, and is a problem of its own.
  const silent = new Set(plain.flatMap(({ name }) => published(name).silent));
  const answering = setup.secondaries.filter(({ id }) => !silent.has(id));
  const found = await mayUseNsec3(plain, answering);
  const names = [...found].flatMap(([zone, use]) => (use === "shown" ? zone : []));
  const text = `the secondaries serve ${listText(names)} with NSEC3, but a takeover would let anyone list the names: add nsec3=on to this signer's policy`;
  return names.length > 0 ? [text] : [];
}

/** Only a zone that nobody serves or validates yet may lack keys. */
export function unloadedObstacle(
  keys: readonly ListedKey[],
  versions: readonly Version[],
  ds: Delegation,
): Obstacle | undefined {
  if (keys.length > 0)
    return {
      reason: "Knot has not loaded the zone",
      remedy: `${readLog} If a key has left the token, add --adopt-keys.`,
    };
  const reason = "this signer has no keys for the zone";
  if (versions.some((one) => one.keys.length > 0)) return { reason, ...adopt };
  if ([...ds.values()].some((records = []) => records.length > 0)) {
    const remedy =
      "Import the zone's keys with keymgr: see docs/guides/standby.md, “Restore a name server”.";
    return { reason: `${reason}, but the parent has a DS record`, remedy };
  }
  const remedy = "Generate them: see docs/guides/shadow.md.";
  return versions.length > 0 ? { reason, remedy } : undefined;
}

export function keyObstacle(
  { name: zone, policy }: Zone,
  served: Version,
  keys: readonly ListedKey[],
  versions: readonly Version[],
  ds: Delegation,
): Obstacle | undefined {
  const newest = newestOf(versions);
  const isOurs = newest !== undefined && isAuthentic(newest, keys);
  if (newest !== undefined && !isOurs && versions.some((one) => isAuthentic(one, keys))) {
    const reason = `${newest.server} has the highest serial, but other keys than another secondary`;
    return {
      reason,
      remedy: `If that server is faulty, add --without ${newest.server}. ${adopt.remedy}`,
    };
  }
  // A takeover is not at fault for what is already broken, and may be needed for the repair.
  const misfit =
    newest &&
    (misfitOf(served, keys, newest, newest.keys) ??
      versions
        .filter((one) => conflictOf(newest, one) === undefined)
        .map((one) => conflictOf(served, one))
        .find((one) => one !== undefined));
  if (misfit !== undefined) return { reason: misfit, ...adopt };
  const owner = absolute(zone, ".");
  for (const [id, records = []] of ds) {
    const fits = ({ keySigners }: Version): boolean =>
      isAnchored(
        keySigners.map((key) => ({ owner, data: Buffer.from(key, "base64") })),
        records,
      );
    if (!fits(served) && !(isOurs && !fits(newest)))
      return { reason: `no DS record at ${id} matches a KSK that this signer uses`, ...adopt };
  }
  return isOurs ? timingObstacle(policy, served, keys, newest) : undefined;
}

/** Compares this signer's timers with the steps that resolvers have seen. */
function timingObstacle(
  { isAutomatic, ttls }: Policy,
  served: Version,
  keys: readonly ListedKey[],
  published: Version,
): Obstacle | undefined {
  const now = Date.now() / 1000;
  for (const { dnskey, zsk, active, retire, remove } of keys) {
    const isAdded = served.keys.includes(dnskey) && !published.keys.includes(dnskey);
    const key = `key ${tagsOf([dnskey])}`;
    // The other signer may have withdrawn it as compromised.
    if (isAdded && active > 0 && active <= now)
      return {
        reason: `this signer still has ${key}, which ${published.server} does not publish`,
        ...adopt,
      };
    // The service postpones the steps of an automatic policy.
    if (isAutomatic) continue;
    const remedy = `Postpone that step and the following ones with keymgr set, by at least that TTL. ${force}`;
    if (isAdded && zsk && active > 0 && active < now + ttls.dnskey)
      return {
        reason: `${key} is not published yet, and would sign within the DNSKEY TTL`,
        remedy,
      };
    if (
      published.zoneSigners.includes(dnskey) &&
      retire <= now &&
      remove > 0 &&
      remove < now + ttls.longest
    )
      return {
        reason: `${key} still signs the published zone, and would be removed within its longest TTL`,
        remedy,
      };
  }
  return undefined;
}
