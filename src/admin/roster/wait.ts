/** @module `thsm cluster change` waits for the approvals, then for the nodes, and then for the keys of a replaced node. */
import { setTimeout as delay } from "node:timers/promises";
import type { Operator } from "../../client/index.js";
import { HsmError } from "../../base/errors.js";
import type { Roster } from "../../identity/roster.js";
import { clusterStatus, type ClusterStatus } from "../../health/index.js";
import { showingLongWait } from "../../base/process/long-wait.js";
import { printMessage } from "../../base/process/terminal.js";
import { RosterWatch, type RosterProgress } from "../../client/keys/roster-progress.js";

const pollMs = 500;
/** A running node reports a roster within seconds. A new one must first finish `thsm join`. */
const nodeMs = 20_000;
/** The longest pause between two keys. */
const keyMs = 90_000;
/**
 * A status listens to the agents for three seconds. After a change, an agent reloads its server, which can take longer on a
 * busy host, and can delay the agent's own login by six seconds.
 */
const agentChecks = 4;

/**
 * Returns what is still to be done.
 * @throws HsmError `ERR_DEADLINE` without enough approvals; `ERR_CONFLICT` if it is rejected, or another proposal has won
 */
export async function awaitRoster(
  operator: Operator,
  before: Roster,
  next: Roster,
  waitMs: number,
  onAdopted: () => Promise<unknown>,
): Promise<string[]> {
  const { cluster } = operator;
  const endMs = performance.now() + waitMs;
  const watch = await RosterWatch.open(operator);
  /** Ends when `textOf` returns nothing, or has returned the same for `limitOf`. */
  const until = async (
    textOf: (now: RosterProgress) => string | false,
    limitOf: (now: RosterProgress) => number,
  ): Promise<RosterProgress> => {
    for (let shown = "", sinceMs = 0; ; await delay(pollMs)) {
      const now = await showingLongWait(watch.progress(next.hash));
      const text = textOf(now);
      if (text === false) return now;
      if (text !== shown) {
        printMessage(text);
        [shown, sinceMs] = [text, performance.now()];
      }
      if (performance.now() >= Math.min(endMs, sinceMs + limitOf(now))) return now;
    }
  };
  try {
    const isOpen = (): boolean => cluster.roster?.hash === before.hash;
    const { endedBy } = await until(
      ({ approved, endedBy: { length } }) =>
        isOpen() &&
        length === 0 &&
        `waiting for ${before.neededFor(next)} approvals; so far: ${approved.join(", ") || "none"}`,
      () => Infinity,
    );
    if (isOpen() && endedBy.length > 0)
      throw new HsmError(
        "ERR_CONFLICT",
        `the administrators of ${endedBy.join(", ")} have rejected this change. If they agree after all, they can approve it with thsm node approve --code`,
      );
    if (isOpen())
      throw new HsmError(
        "ERR_DEADLINE",
        "too few nodes have approved so far. The proposal stays open: repeat this command to wait again",
      );
    await onAdopted();
    if (cluster.rosters.every(({ hash }) => hash !== next.hash)) {
      throw new HsmError(
        "ERR_CONFLICT",
        `the nodes have approved another roster ${next.version}: review it with thsm audit verify --notes, and repeat this command`,
      );
    }
    printMessage(`roster ${next.version} is in force`);
    const { behind } = await until(
      (now) => now.behind.length > 0 && `waiting for ${now.behind.join(", ")} to report it`,
      (now) =>
        now.behind.some((node) => before.find("node", node) === undefined) ? Infinity : nodeMs,
    );
    if (behind.length > 0)
      return [
        `${behind.join(", ")} did not report the roster. A node that is down applies it when it starts. If it is permanently gone, replace it too`,
      ];
    await until(
      ({ moving }) =>
        moving > 0 &&
        `waiting for a name server to reshare ${moving === 1 ? "1 key" : `${moving} keys`}`,
      () => keyMs,
    );
    return [];
  } finally {
    await watch.close();
  }
}

const unfinished =
  /^(key-(not-moved|lacks-shares|needs-restore|without-\w+)|roster-differs|agent-(down|behind))$/;

/** The warnings of `thsm status` that a change can leave. */
export async function leftovers(
  configFile: string,
  statusOf: (file: string) => Promise<Pick<ClusterStatus, "findings">> = clusterStatus,
): Promise<string[]> {
  for (let checks = 1; ; checks++) {
    const left = (await statusOf(configFile)).findings.filter(({ code }) => unfinished.test(code));
    if (checks === agentChecks || !left.some(({ code }) => code.startsWith("agent-")))
      return left.map(({ text }) => text);
  }
}
