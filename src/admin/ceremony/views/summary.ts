/**
 * @module What a statement means, for the person who decides on it. The host that wrote the statement may be compromised, so
 * the summary uses only the signed text and what the reader's own machine knows. It marks the ZSKs' origins as that host's claim.
 */
import type { OriginReport } from "../../../keys/ceremony/origin-report.js";
import { parseStatement, statementId } from "../../../keys/ceremony/statement-text.js";
import {
  isSameKey,
  type Bundle,
  type GuardStatement,
  type SignStatement,
  type Statement,
  type StatementKey,
} from "../../../keys/ceremony/statement.js";
import { algorithmName } from "../../../dns/names.js";
import { groupDigits } from "../../../identity/fingerprint.js";
import { alignColumns } from "../../../base/util/columns.js";
import { counted } from "../../../base/util/format.js";
import { grouped, keyName, lengthOf, minuteOf, paragraph, sshFingerprint } from "./format.js";
import { originLines, originWarnings, sourceLines } from "./origins.js";
import {
  approvedBundles,
  bundlesWith,
  endOf,
  guardWarnings,
  signWarnings,
  startOf,
  type Warning,
} from "./warnings.js";

export interface Knowledge {
  /** Valid statement texts from the reader's own disk: those that an approver has approved, or a node's guard. */
  readonly earlier?: readonly string[];
  /** Without it, every ZSK gets a warning. */
  readonly origins?: OriginReport | undefined;
  /** Unix seconds. */
  readonly now?: number;
}

/** Omits the statement's id, which node administrators must get from the approvers. The warnings come last, next to the prompt. */
export function summaryOf(statement: Statement, knowledge: Knowledge = {}): string {
  const warnings = warningsOf(statement, knowledge);
  const lines =
    statement.action === "sign" ? signLines(statement, knowledge, warnings) : guardLines(statement);
  const ending = warnings.map(({ text }) => paragraph(text, "WARNING: "));
  return [...lines, ...(ending.length > 0 ? ["", ...ending] : [])].join("\n");
}

export function warningsOf(statement: Statement, knowledge: Knowledge = {}): Warning[] {
  return statement.action === "sign"
    ? [
        ...originWarnings(statement, knowledge.origins),
        ...signWarnings(
          statement,
          ofZone(statement, knowledge),
          knowledge.now ?? Date.now() / 1000,
        ),
      ]
    : replacementWarnings(statement, knowledge);
}

/** The author chooses the `guard` line, so the comparison also covers each known guard of the key that no other replaces. */
function replacementWarnings(guard: GuardStatement, { earlier = [] }: Knowledge): Warning[] {
  const known = earlier.flatMap((text) => {
    const one = parseStatement(text);
    const isOfKey = one.keyId === guard.keyId || isSameKey(one.key, guard.key);
    return one.action === "guard" && isOfKey ? [{ ...one, id: statementId(text) }] : [];
  });
  if (known.length === 0) return guardWarnings(guard, undefined);
  const newest = known.filter(({ id }) => known.every((one) => one.guard !== id));
  const texts = [...known.filter(({ id }) => id === guard.guard), ...newest]
    .flatMap((before) => guardWarnings(guard, before))
    .map(({ text }) => text);
  if (newest.every(({ id }) => id !== guard.guard)) {
    texts.unshift(
      "This statement does NOT CONTINUE the key's newest guard that this machine knows. Unless the key was restored or you have missed a change, it may be a takeover.",
    );
  }
  return [...new Set(texts)].map((text) => ({ text }));
}

/** The guard that the statement names, if the reader has its text. */
export function presentGuard(
  { guard }: Statement,
  { earlier = [] }: Knowledge,
): GuardStatement | undefined {
  return earlier
    .filter((text) => statementId(text) === guard)
    .map(parseStatement)
    .find((one) => one.action === "guard");
}

/** The statement's keys that the reader has never approved for this zone. */
export function newKeysOf(statement: Statement, knowledge: Knowledge): StatementKey[] {
  const earlier = ofZone(statement, knowledge);
  return (statement.action === "sign" ? statement.dnskeys : [statement.key]).filter(
    (key) =>
      !earlier.some((one) => isSameKey(key, one.key)) && approvedBundles(earlier, key).length === 0,
  );
}

function ofZone({ zone }: Statement, { earlier = [] }: Knowledge): Statement[] {
  return earlier.map(parseStatement).filter((one) => one.zone === zone);
}

function signLines(
  statement: SignStatement,
  knowledge: Knowledge,
  warnings: readonly Warning[],
): string[] {
  const { zone, cluster, key, bundles } = statement;
  const since = (one: StatementKey): number => startOf(bundlesWith(statement, one));
  const keys = statement.dnskeys.toSorted(
    (one, other) => other.flags - one.flags || since(one) - since(other),
  );
  const fresh = newKeysOf(statement, knowledge);
  const count = (flags: number, role: string): string =>
    counted(keys.filter((one) => one.flags === flags).length, role);
  const keyLines = keys.flatMap((one) => {
    const own = bundlesWith(statement, one);
    const mark = warnings.some(({ tag }) => tag === one.tag) ? "!" : " ";
    const memory =
      knowledge.earlier === undefined
        ? ""
        : fresh.includes(one)
          ? ", NEW to you"
          : ", you approved it before";
    return [
      `${mark} ${keyName(one)}, ${algorithmName(one.algorithm)}${one.tag === key.tag ? ", the signing key" : ""}${memory}`,
      `      ${own.length === 0 ? "not published" : `valid ${periodOf(own)}`}`,
      `      ${grouped(one.digest)}`,
      ...originLines(one, knowledge.origins),
    ];
  });
  return [
    `SIGN the keys of the zone ${zone}`,
    paragraph(
      `${keyName(key)} in cluster ${cluster} may sign ${counted(bundles.length, "key set")} of key records, valid ${periodOf(bundles)}. Times are UTC. A key-signing key (KSK) vouches for the zone-signing keys (ZSKs). Each stays valid until its last key set expires, even after the zone has dropped it.`,
    ),
    "",
    `${count(257, "KSK")} and ${count(256, "ZSK")}. The holder of ANY of them can sign records of the zone:`,
    ...keyLines,
    ...sourceLines(knowledge.origins),
    "",
    ...scheduleLines(bundles, keys),
  ];
}

function periodOf(bundles: readonly Bundle[]): string {
  const [start, end] = [startOf(bundles), endOf(bundles)];
  return `from ${minuteOf(start)} to ${minuteOf(end)} (${lengthOf(end - start)})`;
}

/** A row for each change and a column for each key, so that a key in a single bundle is as visible as any other. */
function scheduleLines(bundles: readonly Bundle[], keys: readonly StatementKey[]): string[] {
  const rows = bundles.map(({ inception, keys: tags, cds }) => [
    `  ${minuteOf(inception)}`,
    ...keys.map((key) => (tags.includes(key.tag) ? keyName(key) : "-")),
    cds === "delete" ? "CDS DELETE" : cds.length === 0 ? "no CDS" : `CDS ${cds.join()}`,
  ]);
  const changes = rows.filter((row, i) => row.slice(1).join() !== rows[i - 1]?.slice(1).join());
  return [
    "The records from each date on (CDS names the KSKs that the parent should trust):",
    ...alignColumns(changes),
  ];
}

function guardLines(guard: GuardStatement): string[] {
  const { zone, cluster, key, quorum, approvers, threshold, tolerates, nodes, backups } = guard;
  const deciders =
    guard.authority === "approvers"
      ? "The present approvers authorise this guard."
      : "The node administrators authorise this guard, as a first guard or a recovery.";
  return [
    `GUARD a KSK of the zone ${zone}`,
    `  ${keyName(key)}, ${algorithmName(key.algorithm)}, in cluster ${cluster}`,
    `      ${grouped(key.digest)}`,
    "",
    `The key will sign only with the approval of ${quorum} of these ${approvers.length}:`,
    ...alignColumns(
      approvers.map((one) => [
        `  ${one.name}`,
        sshFingerprint(one.key),
        one.key.startsWith("sk-") ? "FIDO2" : "",
      ]),
    ),
    `${threshold} of these nodes sign. The administrators of any ${tolerates + 1} can bypass the guard:`,
    ...alignColumns(nodes.map(({ name, fingerprint }) => [`  ${name}`, groupDigits(fingerprint)])),
    ...backups.flatMap(({ opening, fingerprints }) => [
      `Any ${opening} of these custodians can restore the key, and so bypass the guard:`,
      ...fingerprints.map((one) => `  ${groupDigits(one)}`),
    ]),
    ...(backups.length === 0 ? ["The key has no backup."] : []),
    "",
    paragraph(
      `A signature is valid for at most ${lengthOf(guard.maxValidity)}, and expires at most ${lengthOf(guard.lookAhead)} after it is made. ${deciders} It can be replaced, with a delay of ${lengthOf(guard.delay)}, but never removed.`,
    ),
    ...(guard.move ? ["If only the nodes change, approved ceremonies stay valid."] : []),
  ];
}
