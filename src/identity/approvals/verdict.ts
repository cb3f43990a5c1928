/**
 * @module An administrator's verdict, and the rules by which the node judges it. Pure. The commands apply the same rules only
 * to report a mistake at once.
 */
import { hash as digestOf } from "node:crypto";
import { approvalFingerprint, requestLifetimeMs } from "../approvals.js";
import { groupKeys } from "../../base/util/key-groups.js";
import {
  IsArray,
  IsBoolean,
  IsIn,
  IsOptional,
  IsString,
} from "../../base/validation/validators.js";
import { kinds, type KeptShare, type Kind, type RedealListing } from "./requests.js";

export type Action = "approve" | "reject";

export class Verdict {
  @IsIn(kinds) readonly kind!: Kind;
  /** To reject an erasure is to keep the shares. */
  @IsIn(["approve", "reject"]) readonly action!: Action;
  /** What the administrator has seen: hashes of redeals, of a roster or of a guard, `shareName`s, or the node's losses. */
  @IsArray() @IsString({ each: true }) readonly covers!: readonly string[];
  /** What the administrator has typed, without blanks. For an erasure, that is the key's id. */
  @IsString() readonly code!: string;
  @IsOptional() @IsBoolean() readonly allowsDealer?: boolean;
  /** When the administrator gave it. Absent only in memory, for a verdict of release 0.3.0 or earlier. */
  @IsString() readonly time?: string;
}

/**
 * The fewest hex digits of a guard's code. One host may write both a genuine guard and a hostile one, so the digits must
 * resist a collision.
 */
export const leastGuardDigits = 48;

const isCodeOf: Readonly<Record<Kind, (code: string, covers: readonly string[]) => boolean>> = {
  redeal: (code, hashes) =>
    code === approvalFingerprint(hashes).replaceAll(" ", "") ||
    (hashes.length === 1 && code === hashes[0]),
  roster: (code, hashes) => hashes.length === 1 && code === hashes[0]?.slice(0, 40),
  guard: (code, ids) =>
    ids.length === 1 && code.length >= leastGuardDigits && ids[0]?.startsWith(code) === true,
  // These two depend on the node's keys: see `Erasures` and `StateView.witnessOf`.
  erasure: () => true,
  state: () => true,
};

/** Whether the code approves exactly these requests. */
export function approves(kind: Kind, code: string, covers: readonly string[]): boolean {
  return isCodeOf[kind](code, covers);
}

/** The name of a verdict in its mailbox. A verdict replaces an earlier one of the same name. */
export function nameVerdict({
  kind,
  code,
  covers,
}: Pick<Verdict, "kind" | "code" | "covers">): string {
  if (kind === "state") return "order";
  if (kind === "erasure") return code;
  return covers.length === 1 ? covers.join() : digestOf("sha256", covers.toSorted().join());
}

/** Why the verdict does not count under this name in the mailbox of this kind. A rejection needs no code. */
export function verdictFault(kind: Kind, name: string, verdict: Verdict): string | undefined {
  if (verdict.kind !== kind) return `it is a verdict of the kind ${verdict.kind}`;
  if (nameVerdict(verdict) !== name) return "it is a verdict on another request";
  return verdict.action === "reject" || approves(kind, verdict.code, verdict.covers)
    ? undefined
    : "its code is not that of the request";
}

/**
 * Whether an approval is too old to count. A rejection never expires. Do not apply this to the approval of a roster, which
 * the node signs.
 */
export function hasExpired({ action, time }: Verdict, now: number): boolean {
  return (
    action === "approve" && time !== undefined && !(now < Date.parse(time) + requestLifetimeMs)
  );
}

/** The action that the node takes on a redeal, or why it ignores an approval. Empty without a verdict. */
export interface VerdictEffect {
  readonly action?: Action;
  readonly refusal?: string;
}

/** The effect of the verdicts on every listed request, by its hash. The verdicts must have no `verdictFault`. */
export function judgeRedeals(
  { node, redeals }: Pick<RedealListing, "node" | "redeals">,
  verdicts: readonly Verdict[],
): Map<string, VerdictEffect> {
  const coveredBy = (isWanted: (verdict: Verdict) => boolean): Set<string> =>
    new Set(verdicts.filter(isWanted).flatMap(({ covers }) => covers));
  const rejected = coveredBy(({ action }) => action === "reject");
  const approved = coveredBy(({ action }) => action === "approve");
  const mayDeal = coveredBy(({ allowsDealer }) => allowsDealer === true);
  const judged = new Map<string, VerdictEffect>();
  for (const { hash, key, client, avoidsResharing } of redeals) {
    if (rejected.has(hash)) judged.set(hash, { action: "reject" });
    else if (!approved.has(hash)) judged.set(hash, {});
    else if (avoidsResharing === true && !mayDeal.has(hash)) {
      const refusal = `client ${client} would obtain the whole key ${key}, although the nodes could reshare it. If the requester intends that, specify --allow-dealer`;
      judged.set(hash, { refusal });
    } else judged.set(hash, { action: "approve" });
  }
  const candidates = redeals.filter(({ hash }) => judged.get(hash)?.action === "approve");
  for (const [key, rivals] of groupKeys(candidates, (one) => one.key)) {
    // A published approval cannot be withdrawn, so a later one must not stop that redeal halfway.
    const first =
      rivals.length === 1 ? rivals[0] : rivals.find((one) => one.approved.includes(node));
    const refusal = `two approved requests are for key ${key}, and each would obtain it. Ask the requester which one is theirs, and cancel the other with thsm node reject`;
    for (const one of rivals) if (one !== first) judged.set(one.hash, { refusal });
  }
  return judged;
}

/**
 * The names of the verdicts on redeals that the node may remove, in that order. A rejection outlasts every approval of several
 * requests that covers its request, because NATS could show that request again.
 */
export function listSpentVerdicts(
  verdicts: ReadonlyMap<string, Verdict>,
  isOpen: (hash: string) => boolean,
): string[] {
  const ended = [...verdicts].filter(([, { covers }]) => !covers.some(isOpen));
  const standing = [...verdicts.values()].filter(
    ({ action, covers }) => action === "approve" && covers.some(isOpen),
  );
  const covered = new Set(standing.flatMap(({ covers }) => covers));
  return [
    ...ended.filter(([, { action }]) => action === "approve"),
    ...ended.filter(
      ([, { action, covers }]) => action === "reject" && !covers.some((hash) => covered.has(hash)),
    ),
  ].map(([name]) => name);
}

/** How a verdict names a share. It applies only while the cause of its erasure is the same. */
export function shareName({ dealing, cause, id }: KeptShare): string {
  return `${dealing} ${cause} ${id}`;
}

/** The shares that a verdict on an erasure covers. */
export function parseCoveredShares({
  code: key,
  covers,
}: Verdict): Record<"key" | "dealing" | "cause" | "id", string>[] {
  return covers.map((name) => {
    const [dealing = "", cause = "", id = ""] = name.split(" ");
    return { key, dealing, cause, id };
  });
}
