/** @module A runaway program that uses a member's login. */
import { setTimeout as sleep } from "node:timers/promises";
import { agentNames, flooderName } from "./hosts.js";
import type { Injection, World } from "./injections.js";

const namedMs = 30_000;

export type Misuse = "publish" | "hold" | "churn";
/** Of messages, open connections and logins. */
const most: Readonly<Record<Misuse, number>> = { publish: 5_000_000, hold: 800, churn: 10_000 };

/** Returns once `thsm status` has named the member, or should have. Frequent logins are only reported. */
export async function flood({ cluster }: World, member: string, how: Misuse): Promise<Injection> {
  await cluster.enlargeStreams();
  const session = "A".repeat(22);
  const subject =
    member === flooderName
      ? `thsm.v1.req.${member}.${session}.0`
      : `thsm.v1.share.${member}.${flooderName}.${session}.0`;
  const flooder = await cluster.startFlooder(member, how, String(most[how]), subject);
  const begin = Date.now();
  let report: string | undefined;
  while (report === undefined && Date.now() < begin + namedMs) {
    await sleep(1000);
    const { text } = await cluster.thsm("status", "--as", cluster.operatorConfig);
    [report] =
      new RegExp(`\\b${member} ${how === "churn" ? "connects" : "[^:]*is suspended"}[^:]*`).exec(
        text,
      ) ?? [];
  }
  return {
    unreachable: [],
    unnamed: report === undefined ? [member] : [],
    note: `after ${((Date.now() - begin) / 1000).toFixed(0)} s: ${report ?? "no report"}`,
    heal: async () => {
      await flooder.kill();
      // A restart ends the suspensions.
      for (const name of agentNames) await cluster.service(name).stop();
      for (const name of agentNames) cluster.service(name).start();
      await cluster.agentWarnings();
    },
  };
}
