/** @module Completes an approved redeal without a dealer: k of the holders that approved it, or all survivors, deal to the new nodes. */
import type { BackupWish } from "../api.js";
import { Disputes } from "../changes/disputes.js";
import { NoResponse } from "../changes/driver.js";
import { dealJointly, maxJointAttempts } from "../changes/joint.js";
import { stepReporter, type OpenRedeal, type RedealRun } from "./run.js";

/** A node that has lost its share may approve too, but cannot deal. */
export function approvingHolders({ driver, absent = [] }: OpenRedeal): string[] {
  return [...(driver.change?.approved ?? [])].filter((node) => !absent.includes(node));
}

/** Returns the reason for a failure, or undefined. */
export async function reshare(
  { context, signal }: RedealRun,
  redeal: OpenRedeal,
  { enrollmentMs, backup }: { readonly enrollmentMs: number; readonly backup?: BackupWish },
): Promise<string | undefined> {
  const { driver, record: base, report } = redeal;
  const disputes = new Disputes();
  for (let attempt = 1; ; attempt++) {
    const failure = await dealJointly(
      context,
      {
        base,
        dealers: disputes.choose(approvingHolders(redeal), base.dealing.threshold),
        redeal: driver.hash,
        backup,
        stepMs: enrollmentMs,
        disputes,
        onRound: (step, nodes, total) => {
          if (step === "dealt" && nodes.length === total) report("given", nodes, total);
        },
        onStep: stepReporter(redeal),
      },
      signal,
    );
    if (failure === undefined) return undefined;
    const { reason, cause } = failure;
    if (signal.aborted) throw cause;
    const isFinal = driver.change?.end !== undefined || cause instanceof NoResponse;
    if (isFinal || attempt === maxJointAttempts) {
      await driver.cancel(reason);
      const leaving = disputes.involved.filter((node) => !redeal.nodes.includes(node));
      const flags = leaving.map((node) => `--lost ${node}`).join(" ");
      return flags === ""
        ? reason
        : `${reason}. To use other dealers, run thsm key redeal with ${flags}`;
    }
    context.bus.log.warn(
      { event: "resharing-attempt-failed", key: base.keyId, reason },
      "an attempt to reshare a key failed; retrying",
    );
  }
}
