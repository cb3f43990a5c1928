/** @module The screens of a node's console. None of them shows a code that approves a roster or a guard. */
import type {
  ErasureCause,
  KeptShare,
  RosterListing,
  ShownGuard,
  ShownProposal,
  ShownRedeal,
  StateReport,
} from "../../../identity/approvals/requests.js";
import { parseStatement, statementId } from "../../../keys/ceremony/statement-text.js";
import type { KeyNames } from "../../../health/key-names.js";
import { oneLine, quoted } from "../../../base/util/one-line.js";
import { lengthOf } from "../../ceremony/views/format.js";
import { summaryOf } from "../../ceremony/views/summary.js";

/** Nobody reads out the code of an intruder's request. The last digits of its hash reject it, and are no help in approving it. */
export function rejectionCode(hash: string): string {
  return hash.slice(-16);
}

function rejectionLine(hash: string): string {
  return `to reject  thsm node reject ${rejectionCode(hash)}`;
}

/** Requests that agree in these differ only in their keys, and are described together. */
const terms = [
  "client",
  "reason",
  "token",
  "threshold",
  "nextThreshold",
  "holders",
  "next",
  "lost",
  "fingerprints",
  "custodians",
  "opening",
  "isRestore",
  "clients",
  "newcomers",
  "avoidsResharing",
] as const;

export function describeRedeals(redeals: readonly ShownRedeal[], names: KeyNames): string[] {
  const changes = Map.groupBy(redeals, (one) => JSON.stringify(terms.map((name) => one[name])));
  return [...changes.values()].map((change) => describeChange(change, names));
}

function describeChange(change: readonly ShownRedeal[], names: KeyNames): string {
  const [first] = change;
  if (first === undefined) return "";
  const { client, reason, token, expires, holders, next, fingerprints, lost, needed } = first;
  const { custodians = [], clients, opening, newcomers = [], isRestore = false } = first;
  const joins = next.flatMap((node, index) =>
    holders.includes(node) && !newcomers.includes(node)
      ? []
      : [`joins      ${node}, identity ${fingerprints[index]}`],
  );
  const leaves = holders
    .filter((node) => !next.includes(node))
    .map((node) => {
      const how = lost.includes(node) ? "lost: its share cannot be erased" : "erases its share";
      return `leaves     ${node} (${how})`;
    });
  const approved = [...new Set(change.flatMap((one) => one.approved))];
  return [
    `client ${client} requests a redeal of ${change.length === 1 ? "a key" : `${change.length} keys`} of token ${token}: ${quoted(reason)}`,
    ...(joins.length + leaves.length === 0 ? ["the nodes stay the same"] : [...joins, ...leaves]),
    methodOf(first),
    ...newcomers.map(
      (node) =>
        `NEWCOMER   ${node} proves no present share: anyone with its identity key can receive its new share`,
    ),
    `holders    ${next.join(", ")}`,
    `threshold  ${first.nextThreshold} of ${next.length}, currently ${first.threshold} of ${holders.length}`,
    ...(isRestore
      ? [`approvals  ${opening} custodians, who restore from a backup; no node has to approve`]
      : [
          `approvals  ${needed} of ${holders.join(", ")}; so far: ${approved.join(", ") || "none"}`,
        ]),
    ...(clients === undefined ? [] : [`CLIENTS    ${clients.join(", ")} will be allowed to sign`]),
    ...custodians.map((one) => `custodian  ${one}`),
    ...(isRestore || opening === undefined
      ? []
      : [
          `BACKUP     any ${opening} of these custodians will be able to obtain the private key, permanently and without the nodes`,
        ]),
    `expires    ${expires}`,
    ...new Set(change.flatMap(({ refusal }) => (refusal ? `REFUSED    ${refusal}` : []))),
    ...change.map(
      ({ hash, label, key, zone }) =>
        `${hash}  ${JSON.stringify(label)} ${key}${zone === undefined ? "" : `, limited to ${zone}`}${names.claimOf(label)}`,
    ),
  ]
    .map(oneLine)
    .join("\n");
}

function methodOf({ client, newcomers, avoidsResharing }: ShownRedeal): string {
  if (newcomers !== undefined) return "method     resharing: no machine reconstructs the key";
  const caveat =
    avoidsResharing === true
      ? ", although the nodes could reshare it: approval needs --allow-dealer"
      : "";
  return `method     DEALER: client ${client} obtains the whole private key${caveat}`;
}

export function rosterHead({ version, fingerprint, proposals }: RosterListing): string {
  const pending = proposals.length === 0 ? "; no change is pending" : "";
  return `roster ${version}, fingerprint ${fingerprint}${pending}`;
}

export function describeProposal(proposal: ShownProposal): string {
  const { version, operator, newcomer, changes, warnings, refusal, needed, approved, isDone } =
    proposal;
  const { hash, rejected = [] } = proposal;
  const source =
    newcomer === undefined
      ? "the proposer"
      : `the administrator of ${newcomer}, never from the workstation`;
  return [
    operator === undefined
      ? `roster ${version} is in force, but keys have yet to move`
      : `operator ${operator} proposes roster ${version}`,
    ...changes,
    ...warnings.map((text) => `WARNING    ${text}`),
    ...(refusal === undefined ? [] : [`REFUSED    ${refusal}`]),
    `approvals  ${needed} needed; so far: ${approved.join(", ") || "none"}`,
    ...(rejected.length === 0 ? [] : [`REJECTED   by ${rejected.join(", ")}`]),
    isDone ? "this node has approved" : `code       get it from ${source}`,
    ...(isDone || operator === undefined ? [] : [rejectionLine(hash)]),
  ]
    .map(oneLine)
    .join("\n");
}

export function describeGuard(guard: ShownGuard): string {
  const { text, present, label, client, needsApproval, coversMove } = guard;
  const kind =
    present === ""
      ? "a first guard"
      : needsApproval
        ? "a guard WITHOUT THE CONSENT of the approvers that this node knows"
        : "a new guard";
  return [
    oneLine(`client ${client} has submitted ${kind}, for the key ${quoted(label)}`),
    summaryOf(parseStatement(text), { earlier: present === "" ? [] : [present] }),
    "",
    `this node  ${outlookOf(guard)}`,
    ...(coversMove === true
      ? ["RESHARES   if you approve, this node also reshares the key to the nodes above"]
      : []),
    "id         get it from an approver whom you know, never from the submitter",
    rejectionLine(statementId(text)),
  ].join("\n");
}

export function outlookOf({ needsApproval, secondsLeft, verdict }: ShownGuard): string {
  const left = lengthOf(secondsLeft);
  if (verdict === "reject")
    return "has rejected the guard, and stops signing with the key if the other nodes accept it";
  if (needsApproval && verdict === "")
    return `needs your approval${secondsLeft > 0 ? `, and also waits for ${left}` : ""}`;
  if (secondsLeft === 0 || (!needsApproval && verdict === "approve"))
    return "has accepted the guard, and stores it when enough nodes have done so";
  return `accepts the guard in ${left}${needsApproval ? "" : ", or when you approve it"}`;
}

const causes: Readonly<Record<ErasureCause, string>> = {
  destroyed: "the key was destroyed",
  restored: "the key was restored from a backup",
  unsupported: "the key requires a later release, whose rules may forbid the erasure",
  superseded: "the key now signs with shares that were not derived from this one",
  unproven:
    "DO NOT ERASE: the new holders have not proved that they have the key, which may depend on this share",
  contradicted:
    "this share may have been used, but THSM_KEY says that it was never active: run thsm cluster recover first",
  unrecorded: "THSM_KEY has no record of this share: it may belong to a key that you still need",
};

export function describeShares(shares: readonly KeptShare[], names: KeyNames): string {
  return shares.map((share) => describeShare(share, names.claimOf(share.label))).join("\n");
}

function describeShare(
  { key, label, epoch, publicKey, cause, secondsLeft }: KeptShare,
  claim: string,
): string {
  const names =
    label === undefined
      ? ""
      : `  ${quoted(label)}${claim}, epoch ${epoch}, public key SHA-256 ${publicKey}`;
  const fate =
    secondsLeft === undefined
      ? `it is kept until ${cause === "unproven" ? "the holders prove newer shares" : "you run thsm node erase"}`
      : `it will be erased in ${(secondsLeft / 3600).toFixed(1)} hours`;
  return `${oneLine(key + names)}\n    ${causes[cause]}; ${fate}`;
}

export function describeState({ lost, code, objection, guards }: StateReport): string {
  const own =
    code === "" ? `This node gives no state code, because ${objection}` : `State code: ${code}`;
  const lines =
    lost.length === 0
      ? [own, "This node needs no confirmation."]
      : [
          `This node has lost state (${lost.join(", ")}), and waits for the state code of another node.`,
          "Prefer a node that has lost nothing. If there is none, check these guards with their approvers:",
          ...(guards.length === 0
            ? ["  no affected key has a guard"]
            : guards.map((one) => `  key ${one.replace(" ", ": guard ")}`)),
          `For other nodes that have lost state too: ${own}`,
        ];
  return lines.map((line) => oneLine(line)).join("\n");
}
