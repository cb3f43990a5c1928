/**
 * @module Finds what is unusual in a statement. A routine quarter, with or without a complete ZSK rollover, causes no
 * warning, so that approvers do not learn to ignore them.
 */
import { formatHolders } from "../../../keys/ceremony/statement-text.js";
import {
  guardDefaults,
  isSameKey,
  type Bundle,
  type GuardStatement,
  type SignStatement,
  type Statement,
  type StatementKey,
} from "../../../keys/ceremony/statement.js";
import { algorithmName } from "../../../dns/names.js";
import { day, keyName, lengthOf, minuteOf } from "./format.js";

export interface Warning {
  readonly text: string;
  /** The key that it is about. */
  readonly tag?: number;
}

/** With their default policies, Knot publishes both ZSKs of a rollover for hours, and BIND for 10 days. */
const longestRollover = 30 * day;
const shortestZskLife = 14 * day;
const longestTtl = 2 * day;

/** `earlier`: what the reader has approved for this zone. */
export function signWarnings(
  statement: SignStatement,
  earlier: readonly Statement[],
  now: number,
): Warning[] {
  return [
    ...keyWarnings(statement, (key) => keyWarning(statement, key, earlier)),
    ...present([
      ...zskSetWarnings(statement, earlier),
      algorithmWarning(statement),
      ...cdsWarnings(statement),
      ...timeWarnings(statement.bundles, now),
    ]),
  ];
}

/** `textOf` continues a sentence that begins with the key's name. */
export function keyWarnings(
  { dnskeys }: SignStatement,
  textOf: (key: StatementKey) => string | undefined,
): Warning[] {
  return dnskeys.flatMap((key) => {
    const text = textOf(key);
    return text === undefined ? [] : [{ tag: key.tag, text: `${keyName(key)} ${text}` }];
  });
}

export function bundlesWith({ bundles }: SignStatement, { tag }: StatementKey): Bundle[] {
  return bundles.filter(({ keys }) => keys.includes(tag));
}

/** A signed RRset can be replayed until it expires, even if a later bundle replaces it. */
export function endOf(bundles: readonly Bundle[]): number {
  return Math.max(...bundles.map(({ expiration }) => expiration));
}

export function startOf(bundles: readonly Bundle[]): number {
  return Math.min(...bundles.map(({ inception }) => inception));
}

/** The key sets of these statements that publish the key. */
export function approvedBundles(earlier: readonly Statement[], key: StatementKey): Bundle[] {
  return earlier.flatMap((one) =>
    one.action === "sign" && one.dnskeys.some((other) => isSameKey(key, other))
      ? bundlesWith(one, key)
      : [],
  );
}

function keyWarning(
  statement: SignStatement,
  key: StatementKey,
  earlier: readonly Statement[],
): string | undefined {
  const known = earlier.flatMap((one) => (one.action === "sign" ? one.dnskeys : [one.key]));
  const isKnown = known.some((one) => isSameKey(key, one));
  if (!isKnown && known.some(({ tag }) => tag === key.tag)) {
    return "has the tag of a key that you approved before, but is a DIFFERENT key.";
  }
  if (key.tag === statement.key.tag) return undefined;
  if (key.flags === 257) {
    return "is a second KSK. Its holder can sign any record of the zone. Approve only if a KSK rollover with this key was announced.";
  }
  const [own, approved] = [bundlesWith(statement, key), approvedBundles(earlier, key)];
  if (own.length === 0) return "is listed, but is in no key set.";
  if (approved.length > 0 && endOf(approved) < startOf(own)) {
    return `may be a retired key: your last approval of it ended on ${minuteOf(endOf(approved))}.`;
  }
  return rolloverWarning(statement, key, approved.length > 0);
}

/** In a rollover, the new ZSK joins the old one, and then outlasts it. */
function rolloverWarning(
  statement: SignStatement,
  key: StatementKey,
  isApproved: boolean,
): string | undefined {
  const { bundles } = statement;
  const own = bundlesWith(statement, key);
  const [first, last] = [
    bundles.findIndex((one) => own.includes(one)),
    bundles.findLastIndex((one) => own.includes(one)),
  ];
  if (last - first >= own.length)
    return "leaves the DNSKEY RRset and returns. No rollover does that.";
  const next = bundles[last + 1];
  const isInside = first > 0 && next !== undefined;
  const isAlone = own.some((bundle) => zsksOf(statement, bundle).length === 1);
  if (!isAlone && (isInside || !isApproved)) {
    const extra = "is an EXTRA key: the zone has another ZSK for all of its period.";
    if (isInside || own.length === bundles.length)
      return `${extra} A zone normally needs only one.`;
    const when =
      first === 0 ? "began before this statement" : `begins on ${minuteOf(startOf(own))}`;
    return `${extra} It replaces no key here. Approve only if a rollover that ${when} was announced.`;
  }
  return isInside && next.inception - startOf(own) < shortestZskLife
    ? `is replaced after only ${lengthOf(next.inception - startOf(own))}.`
    : undefined;
}

function zsksOf({ dnskeys }: SignStatement, { keys }: Bundle): StatementKey[] {
  return dnskeys.filter(({ flags, tag }) => flags === 256 && keys.includes(tag));
}

function zskSetWarnings(
  statement: SignStatement,
  earlier: readonly Statement[],
): (string | false | undefined)[] {
  const sets = statement.bundles.map((bundle) => ({
    from: bundle.inception,
    zsks: zsksOf(statement, bundle),
  }));
  const odd = sets.find(({ zsks }) => zsks.length === 0 || zsks.length > 2);
  const abrupt = sets.find(
    ({ zsks }, i) => sets[i - 1]?.zsks.some((key) => zsks.includes(key)) === false,
  );
  const long = sets
    .flatMap(({ from, zsks }) =>
      sets
        .filter((later) => later.from - from > longestRollover)
        .map((later) => later.zsks.filter((key) => zsks.includes(key))),
    )
    .find((both) => both.length > 1);
  const start = startOf(statement.bundles);
  const isContinuation = earlier.some(
    (one) => one.action === "sign" && startOf(one.bundles) <= start && start < endOf(one.bundles),
  );
  return [
    odd &&
      `From ${minuteOf(odd.from)}, the zone has ${odd.zsks.length} ZSKs. It needs one, or two during a rollover.`,
    abrupt &&
      `On ${minuteOf(abrupt.from)}, all ZSKs are replaced at once, without the overlap of a rollover.`,
    long &&
      `${long.map(keyName).join(" and ")} are published together for more than ${lengthOf(longestRollover)}, longer than a rollover needs.`,
    isContinuation &&
      sets[0]?.zsks.every((key) => approvedBundles(earlier, key).length === 0) &&
      "The first key set has none of the ZSKs that you approved for that time.",
  ];
}

/** RFC 4035 §2.2. `thsm ceremony plan` refuses such a key set, but the ceremony host may be compromised or outdated. */
function algorithmWarning({ dnskeys, bundles }: SignStatement): string | undefined {
  for (const { inception, keys } of bundles) {
    const own = dnskeys.filter(({ tag }) => keys.includes(tag));
    const alone = own.find(({ algorithm, flags }) =>
      own.every((one) => one.algorithm !== algorithm || one.flags === flags),
    );
    if (alone !== undefined)
      return `From ${minuteOf(inception)}, ${keyName(alone)} has no ${alone.flags === 257 ? "ZSK" : "KSK"} of its algorithm ${algorithmName(alone.algorithm)}. Resolvers may reject the zone.`;
  }
  return undefined;
}

function cdsWarnings({ key, bundles }: SignStatement): (string | undefined)[] {
  const deletion = bundles.find(({ cds }) => cds === "delete");
  const others = bundles
    .flatMap(({ cds }) => (cds === "delete" ? [] : cds))
    .filter((tag) => tag !== key.tag);
  return [
    deletion &&
      `From ${minuteOf(deletion.inception)}, CDS asks the parent to DELETE the DS records, which turns DNSSEC off for the zone.`,
    ...[...new Set(others)].map(
      (tag) =>
        `CDS asks the parent to trust KSK ${tag}. That key then controls the zone without KSK ${key.tag}.`,
    ),
  ];
}

function timeWarnings(bundles: readonly Bundle[], now: number): (string | false | undefined)[] {
  const validity = Math.max(...bundles.map(({ inception, expiration }) => expiration - inception));
  const ttl = Math.max(...bundles.map((one) => one.ttl));
  const gap = bundles.find(({ expiration }, i) => expiration < (bundles[i + 1]?.inception ?? 0));
  const left = endOf(bundles) - now;
  return [
    validity > guardDefaults.maxValidity &&
      `A signature is valid for ${lengthOf(validity)}, and cannot be revoked.`,
    ttl > longestTtl && `Resolvers may cache the keys for ${lengthOf(ttl)}.`,
    gap && `The signatures have a gap after ${minuteOf(gap.expiration)}.`,
    left <= 0 && "All signatures have already expired, by this machine's clock.",
    left > guardDefaults.lookAhead && `The approval reaches ${lengthOf(left)} into the future.`,
  ];
}

/** `before`: the guard that it replaces, if the reader knows it. */
export function guardWarnings(
  guard: GuardStatement,
  before: GuardStatement | undefined,
): Warning[] {
  const { authority, born, dealers, move, delay, quorum, approvers, maxValidity, lookAhead } =
    guard;
  const lost = move?.lost ?? [];
  return present([
    ...(before === undefined ? [] : guardChanges(guard, before)),
    before !== undefined &&
      authority === "administrators" &&
      "This is a RECOVERY: it replaces the guard without the consent of its approvers.",
    before === undefined &&
      authority === "approvers" &&
      "This machine does not have the guard that is replaced, and cannot show what changes. Check every line.",
    born === "open" &&
      "The key was born open: signatures or copies from before its first guard may exist.",
    dealers.length > 0 &&
      `The whole key has been on ${dealers.join(", ")}. A copy made there bypasses the guard.`,
    move &&
      "The key may MOVE to the nodes and custodians above. Confirm each fingerprint with its owner.",
    lost.length > 0 &&
      `These nodes are declared lost, and will not erase their shares: ${lost.join(", ")}.`,
    move?.survivors &&
      `Only ${move.survivors.join(", ")} are left to accept this guard and to reshare the key.`,
    move?.repair &&
      `Anyone with the identity key of ${move.repair.nodes.join(" or ")} can receive a NEW SHARE. Confirm the loss of the old one with its administrator.`,
    delay < day &&
      `The delay is only ${lengthOf(delay)}, which leaves little time to veto a change of this guard.`,
    quorum === 1 && "One approver alone can approve anything.",
    quorum === approvers.length &&
      "If one approver's key is lost, nothing can be approved until a recovery.",
    maxValidity > guardDefaults.maxValidity &&
      `A signature may be valid for ${lengthOf(maxValidity)}.`,
    lookAhead > guardDefaults.lookAhead &&
      `Signatures may reach ${lengthOf(lookAhead)} into the future.`,
  ]);
}

function guardChanges(guard: GuardStatement, before: GuardStatement): (string | false)[] {
  const [holders, formerHolders] = [formatHolders(guard), formatHolders(before)];
  const durations = [
    ["maxValidity", "max-validity"],
    ["lookAhead", "look-ahead"],
    ["delay", "delay"],
  ] as const;
  return [
    guard.zone !== before.zone && `The zone changes from ${before.zone} to ${guard.zone}`,
    !isSameKey(guard.key, before.key) && "The KSK's digest differs from that in the present guard.",
    ...guard.approvers.map(({ name, key }) => {
      const former = before.approvers.find((one) => one.name === name);
      return (
        former?.key !== key &&
        `Approver ${name} ${former === undefined ? "is ADDED" : "has a DIFFERENT key"}.`
      );
    }),
    ...before.approvers.map(
      ({ name }) =>
        guard.approvers.every((one) => one.name !== name) && `Approver ${name} is REMOVED.`,
    ),
    guard.quorum !== before.quorum &&
      `The quorum changes from ${before.quorum} to ${guard.quorum}.`,
    ...durations.map(
      ([field, name]) =>
        guard[field] !== before[field] &&
        `The ${name} changes from ${lengthOf(before[field])} to ${lengthOf(guard[field])}.`,
    ),
    ...formerHolders.map((line) => !holders.includes(line) && `Removed: ${line}`),
    ...holders.map((line) => !formerHolders.includes(line) && `Added: ${line}`),
  ];
}

function present(texts: readonly (string | false | undefined)[]): Warning[] {
  return texts.filter((text) => typeof text === "string").map((text) => ({ text }));
}
