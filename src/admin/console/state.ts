/** @module Asks a node for its state code, and passes it that of another node. */
import { Mailbox } from "../../identity/approvals/mailbox.js";
import type { StateReport } from "../../identity/approvals/requests.js";
import { hasCode, HsmError } from "../../base/errors.js";
import { codeOfHash } from "../../identity/roster-change.js";
import { describeState } from "./views/screens.js";
import { oneLine } from "../../base/util/one-line.js";
import { waitForNode, type ConsoleSite, type Decision, type Outcome } from "./decision.js";

/** The node's last report. Undefined if it is missing or damaged. */
export async function reportOf({ dataDir }: ConsoleSite): Promise<StateReport | undefined> {
  return await new Mailbox(dataDir, "state").listing().catch((error: unknown) => {
    if (hasCode(error, "ERR_INVALID_MESSAGE")) return undefined;
    throw error;
  });
}

/** A node that has lost state may not run, so its last report is enough. @throws HsmError `ERR_DEADLINE` */
export async function askForReport(site: ConsoleSite): Promise<StateReport> {
  // A question must not replace a code that waits for the node's next start.
  const mailbox = new Mailbox(site.dataDir, "state");
  const [waiting] = (await mailbox.verdicts()).values();
  const last = waiting?.code ? await reportOf(site) : undefined;
  if (last !== undefined && last.lost.length > 0) return last;
  // The node also answers a code with a new report.
  const isAnswered = await (waiting?.code ? untilAnswered(mailbox) : send(site, [], ""));
  const report = await reportOf(site);
  if (report !== undefined && (isAnswered || report.lost.length > 0)) return report;
  throw new HsmError(
    "ERR_DEADLINE",
    "the node has not answered: start it, and repeat this command",
  );
}

/**
 * `seen` is the report that the administrator has read, and by default the last one.
 * @throws HsmError `ERR_INVALID_ARGUMENT`; `submit` throws `ERR_CONFLICT` if the node refuses the code
 */
export async function confirmState(
  site: ConsoleSite,
  code: string,
  seen?: StateReport,
): Promise<Decision> {
  const report = seen ?? (await reportOf(site));
  if (report === undefined || report.lost.length === 0) {
    const text = "this node needs no confirmation";
    return { screen: text, submit: () => Promise.resolve({ value: { isDone: true }, text }) };
  }
  if (!/^[0-9a-f]{40}$/.test(code))
    throw new HsmError("ERR_INVALID_ARGUMENT", "a state code has 40 hexadecimal digits");
  const submit = async (): Promise<Outcome> => {
    if (!(await send(site, report.lost, code))) {
      const text =
        "the node is not running; it will check the code at its next start. Then run thsm status";
      return { value: { isDone: false }, text };
    }
    const after = await reportOf(site);
    if (after?.lost.length === 0) return { value: { isDone: true }, text: "the node has resumed" };
    const why =
      codeOfHash(code) === report.code
        ? "that is this node's own code: ask the administrator of another node"
        : after?.lost.join() === report.lost.join()
          ? "the code does not match. A key may just have changed, so ask for a new code. If that fails too, NATS shows the two nodes different histories: see docs/repair/incidents.md, “The audit log was altered”"
          : "the node's losses have changed, so a copy of it may be running: stop that copy, and repeat this command";
    throw new HsmError(
      "ERR_CONFLICT",
      `nothing was confirmed: ${oneLine(after?.objection || why)}`,
    );
  };
  return { screen: describeState(report), submit };
}

/** Without a code, this only asks for a new report. Returns whether the node has answered. */
async function send(
  { dataDir }: ConsoleSite,
  covers: readonly string[],
  code: string,
): Promise<boolean> {
  const mailbox = new Mailbox(dataDir, "state");
  await mailbox.submit({ action: "approve", covers, code });
  return await untilAnswered(mailbox);
}

function untilAnswered(mailbox: Mailbox<"state">): Promise<boolean> {
  return waitForNode(async () => !(await mailbox.has("order")));
}
