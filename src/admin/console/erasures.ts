/** @module A node's administrator ends or cancels a deletion delay, without NATS. */
import { Mailbox } from "../../identity/approvals/mailbox.js";
import { confirmCommand, type KeptShare } from "../../identity/approvals/requests.js";
import { shareName } from "../../identity/approvals/verdict.js";
import { KeyNames } from "../../health/key-names.js";
import { HsmError } from "../../base/errors.js";
import { unprovenAdvice } from "../../keys/settlement.js";
import { describeShares } from "./views/screens.js";
import { quoted } from "../../base/util/one-line.js";
import { waitForNode, type ConsoleSite, type Decision, type Outcome } from "./decision.js";
import { reportOf } from "./state.js";

export async function listShares({ dataDir, configDir }: ConsoleSite): Promise<Outcome> {
  const { shares } = await new Mailbox(dataDir, "erasure").requireListing();
  const text = describeShares(shares, await KeyNames.read(configDir));
  return { value: { shares }, text: text || "this node has no unused shares" };
}

/** It replaces an earlier order for that key. @throws HsmError `ERR_UNKNOWN_KEY`, `ERR_JOURNAL`, `ERR_REFUSED_BY_POLICY` */
export async function orderErasure(
  site: ConsoleSite,
  key: string,
  action: "erase" | "keep",
  isUnattended: boolean = false,
): Promise<Decision> {
  const mailbox = new Mailbox(site.dataDir, "erasure");
  const find = async (): Promise<KeptShare[]> =>
    (await mailbox.requireListing()).shares.filter((one) => one.key === key);
  const [all, names] = [await find(), await KeyNames.read(site.configDir)];
  // The key may depend on a share whose successor has no proofs, so an order for other shares must not include it.
  const others = all.filter(({ cause }) => cause !== "unproven");
  const shares = action === "erase" && others.length > 0 ? others : all;
  if (shares.length === 0) {
    const text = `this node has no unused share of key ${quoted(key)}, and never erases an active share. To list the key ids, run thsm node ${action} without a key`;
    throw new HsmError("ERR_UNKNOWN_KEY", text);
  }
  if (action === "erase" && (await reportOf(site))?.lost.length) {
    const text = `this node has lost state, and erases nothing until you run ${confirmCommand}`;
    throw new HsmError("ERR_JOURNAL", text);
  }
  if (action === "erase" && isUnattended && others.length === 0) {
    const text = `this node has only older shares on which the key may depend. ${unprovenAdvice}. To erase them anyway, run the command on a terminal without --yes`;
    throw new HsmError("ERR_REFUSED_BY_POLICY", text);
  }
  const submit = async (): Promise<Outcome> => {
    const covers = shares.map(shareName);
    await mailbox.submit({ action: action === "erase" ? "approve" : "reject", covers, code: key });
    const isDone = await waitForNode(async () => !(await mailbox.has(key)));
    const left = await find();
    const text = isDone
      ? describeShares(left, names) || `this node no longer has an unused share of key ${key}`
      : `the node has not answered; it will ${action} the shares as soon as it is running`;
    return { value: { key, action, isDone, shares: left }, text };
  };
  return { screen: describeShares(shares, names), submit };
}
