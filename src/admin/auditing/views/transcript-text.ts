/** @module The content of a transcript, which `thsm ceremony audit`, `thsm audit key` and the HTML report share. */
import type { Transcript } from "../../../audit/index.js";
import { approvalNamespace, vetoNamespace } from "../../../keys/ceremony/ssh-signature.js";
import { statementTime } from "../../../keys/ceremony/statement-text.js";
import { lengthOf, sshFingerprint } from "../../ceremony/views/format.js";
import { counted } from "../../../base/util/format.js";
import { endOf, startOf } from "../../ceremony/views/warnings.js";

/** The id is too short for `thsm node approve`, because administrators must get it from an approver. */
export function titleOf({ id, statement, guard, state }: Transcript): string {
  const guardKind = guard === undefined ? "First guard" : "Recovery guard";
  const kind =
    statement.action === "sign"
      ? "Ceremony"
      : statement.authority === "approvers"
        ? "New guard"
        : guardKind;
  return `${kind} ${id.slice(0, 12)} for ${statement.zone} (${state.replace("-", " ")})`;
}

/** Pairs of a name and a value. */
export function factsOf(transcript: Transcript): string[][] {
  const { statement, label, guard, client, time, seq, approvals, vetoes, bound, closed } =
    transcript;
  return [
    ["key", `${statement.keyId} ${label}, tag ${statement.key.tag}`],
    ["under guard", guard?.id ?? ""],
    ["delivered", `by client ${client} at ${time}, entry ${seq} of THSM_KEY`],
    ...termsOf(transcript),
    ...approvals.map(({ name, key }) => ["approved by", `${name} ${sshFingerprint(key)}`]),
    ...vetoes.map((one) => [
      "VETOED by",
      `${one.name} ${sshFingerprint(one.key)}, delivered at ${one.time}`,
    ]),
    ["stored by", bound.join(", ")],
    ["veto stored by", closed.join(", ")],
  ].filter(([, value]) => value !== "");
}

function termsOf({ statement, rrsigs, omitted }: Transcript): string[][] {
  if (statement.action === "guard") {
    const { quorum, approvers, threshold, nodes, delay } = statement;
    return [
      ["approvers", `${quorum} of ${approvers.map(({ name }) => name).join(", ")}`],
      ["nodes", `${threshold} of ${nodes.map(({ name }) => name).join(", ")}`],
      ["delay", lengthOf(delay)],
    ];
  }
  const { bundles } = statement;
  const from = statementTime(startOf(bundles));
  const to = statementTime(endOf(bundles));
  return [
    ["approves", `${counted(bundles.length, "key set")} from ${from} to ${to}`],
    ["signed", counted(rrsigs.length + omitted, "RRSIG")],
  ];
}

export const rrsigTitles: readonly string[] = [
  "RRset",
  "Inception",
  "Expiration",
  "Signature",
  "Request",
  "Client",
  "Time",
  "Nodes",
];

export function rrsigRows({ rrsigs }: Transcript): string[][] {
  return rrsigs.map(({ type, inception, expiration, signature, rid, client, time, nodes }) => [
    type,
    statementTime(inception),
    statementTime(expiration),
    `${signature.slice(0, 12)}…`,
    rid,
    client,
    time,
    nodes.join(", "),
  ]);
}

/** The files that OpenSSH needs, by name, and the commands that verify them. An approver's name needs no quoting. */
export function evidenceOf({ text, guard, approvers, approvals, vetoes }: Transcript): {
  files: Map<string, string>;
  commands: string[];
} {
  const signers = approvers.map(
    ({ name, key }) => `${name} namespaces="${approvalNamespace},${vetoNamespace}" ${key}\n`,
  );
  const files = new Map([["statement.txt", text]]);
  if (guard !== undefined) files.set("guard.txt", guard.text);
  const commands = [`sha256sum ${[...files.keys()].join(" ")}`];
  files.set("allowed_signers", signers.join(""));
  for (const [kind, namespace, signatures] of [
    ["approval", approvalNamespace, approvals],
    ["veto", vetoNamespace, vetoes],
  ] as const) {
    for (const [index, { name, signature }] of signatures.entries()) {
      // An approver who changes keys signs twice under one name.
      const file = `${kind}-${index + 1}-${name}.sig`;
      files.set(file, signature);
      commands.push(
        `ssh-keygen -Y verify -f allowed_signers -I ${name} -n ${namespace} -s ${file} <statement.txt`,
      );
    }
  }
  return { files, commands };
}
