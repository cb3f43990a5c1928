/** @module The prompts on a node's console, and what its commands share. */
import { dirname } from "node:path";
import type { ShownGuard, ShownRedeal } from "../identity/approvals/requests.js";
import { approves, leastGuardDigits } from "../identity/approvals/verdict.js";
import { statementId } from "../keys/ceremony/statement-text.js";
import { HsmError } from "../base/errors.js";
import type { ConsoleSite, Decision, Outcome } from "../admin/console/decision.js";
import type { ConsoleRequests } from "../admin/console/requests.js";
import { printMessage, prompted } from "../base/process/terminal.js";
import { describeGuard, describeProposal } from "../admin/console/views/screens.js";
import { normalizeFingerprint } from "../identity/approvals.js";
import { inDataDirectory } from "../admin/console/data-directory.js";
import type { Context, Result } from "./row.js";
import { answersYes } from "./login.js";

export const defaultNodeConfig = "/etc/thsm/node.toml";

/** Runs a command with the rights of the node's user, and prints its result. */
export function onConsole(
  context: Context,
  action: (site: ConsoleSite) => Promise<Result>,
): Promise<void> {
  const { config = defaultNodeConfig } = context;
  return inDataDirectory(config, async (dataDir) => {
    context.report(await action({ dataDir, configDir: dirname(config) }));
  });
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` unless the answer is "yes" */
export async function confirmed({ screen, submit }: Decision): Promise<Outcome> {
  printMessage(screen);
  const question =
    'An approval cannot be withdrawn. If every line is what you expect, type "yes": ';
  if (await answersYes(question)) return await submit();
  throw new HsmError(
    "ERR_INVALID_ARGUMENT",
    'nothing was approved: read the change, and answer "yes" on a terminal or add --confirm',
  );
}

/** Goes through all pending requests on a terminal. */
export async function askForCodes(
  requests: ConsoleRequests,
  context: Context,
  allowsDealer: boolean,
): Promise<void> {
  context.report(await askForRoster(requests));
  // Each kind is read when its turn comes, because an approval may have settled further requests.
  for (const run of await requests.runs())
    context.report(await askForRun(requests, run, allowsDealer));
  for (const guard of await requests.guards()) context.report(await askForGuard(requests, guard));
}

async function askForRoster(requests: ConsoleRequests): Promise<Result> {
  const { head, proposals } = await requests.overview();
  printMessage(head);
  const awaited = proposals.filter(
    ({ isDone, rejected }) => !isDone && !rejected?.includes(requests.node),
  );
  for (const one of proposals)
    if (!awaited.includes(one)) printMessage(`\n${describeProposal(one)}`);
  if (awaited.length === 0) return {};
  const question =
    "\nA change of the roster awaits your approval. If it adds a host, get the code from that host's\n" +
    "administrator, never from the workstation. Type the code, or press Enter to only list the change: ";
  const code = normalizeFingerprint(await prompted(question));
  if (code !== "") return await confirmed(await requests.approveRoster(code));
  for (const one of awaited) printMessage(`\n${describeProposal(one)}`);
  return {};
}

async function askForRun(
  requests: ConsoleRequests,
  run: readonly ShownRedeal[],
  allowsDealer: boolean,
): Promise<Result> {
  const { node } = requests;
  for (const screen of await requests.screensOf(run)) printMessage(`\n${screen}`);
  const asked = run.filter(({ isRestore }) => isRestore !== true);
  if (asked.length === 0) return {};
  if (asked.every(({ approved, refusal }) => approved.includes(node) && refusal === undefined)) {
    printMessage(`node ${node} has already approved this request`);
    return {};
  }
  const verb = asked.every(({ newcomers }) => newcomers !== undefined) ? "reshare" : "release";
  const question =
    `To ${verb} the shares of node ${node}, type the fingerprint that the requester reads to you.\n` +
    'Type "reject" to cancel the request for all nodes';
  const hashes = asked.map(({ hash }) => hash);
  return await ask(requests, question, hashes, (code) =>
    requests.approveRun(code, allowsDealer, hashes),
  );
}

async function askForGuard(requests: ConsoleRequests, guard: ShownGuard): Promise<Result> {
  printMessage(`\n${describeGuard(guard)}`);
  if (guard.verdict === "approve") return {};
  const question =
    `To approve this guard, type at least the first ${leastGuardDigits} digits of the id that an approver reads to you.\n` +
    'Type "reject" to refuse it on this node';
  const ids = [statementId(guard.text)];
  return await ask(requests, question, ids, (code) => {
    if (approves("guard", code, ids)) return requests.approveGuards([code]);
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `nothing was approved: these are not the first ${leastGuardDigits} or more digits of this guard's id. If you typed them correctly, the approver has signed another statement: do not approve this one`,
    );
  });
}

async function ask(
  requests: ConsoleRequests,
  question: string,
  hashes: readonly string[],
  approve: (code: string) => Promise<Decision>,
): Promise<Result> {
  const answer = normalizeFingerprint(await prompted(`${question}, or press Enter to skip it: `));
  if (answer === "reject") return await (await requests.reject(hashes)).submit();
  if (answer !== "") return await (await approve(answer)).submit();
  printMessage("skipped");
  return {};
}
