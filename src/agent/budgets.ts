/** @module Applies `budget-plan.ts` to every member. Suspensions are kept only in memory, so a restart of the agent ends them. */
import { isConnected } from "../streams/connection.js";
import { goodStanding, judge, maxConnections } from "./budget-plan.js";
import type { Excess, Listed, Readings, Standing } from "./budget-plan.js";
import { listConnections, listOverHttp } from "./connection-list.js";
import { watchQuorum, type QuorumWatch } from "./quorum-watch.js";
import type { AgentContext } from "./session.js";

/** The server remembers 10,000 closed connections, which are too many to read every second. */
const newestClosed = { state: 1, sort: "stop", limit: 64 };
const texts: Readonly<Record<Excess, string>> = {
  connections: `holds more than ${maxConnections} connections`,
  logins: "connects too often",
};

export class Budgets {
  readonly #context: AgentContext;
  readonly #standings = new Map<string, Standing>();
  #watch: QuorumWatch | undefined;
  #last: { readonly now: Readings["now"]; readonly atMs: number } | undefined;

  constructor(context: AgentContext) {
    this.#context = context;
  }

  async pass(): Promise<void> {
    const { files, warnings } = this.#context;
    const readings = await this.#read().catch(() => undefined);
    const [nowMs, spare] = [performance.now(), this.#spareNode()];
    const [suspended, reports]: [string[], string[]] = [[], []];
    for (const { name, role, login } of files.cluster.members.filter(({ retired }) => !retired)) {
      const maySuspend =
        files.config.enforceBudgets !== false && (role !== "node" || name === spare);
      const before = this.#standings.get(name) ?? goodStanding;
      const standing = judge(before, { login, maySuspend }, readings, nowMs);
      this.#standings.set(name, standing);
      const isOut = nowMs < standing.untilMs;
      if (isOut) suspended.push(name);
      const action = isOut
        ? `and is suspended for ${standing.periodMs / 60_000} min: stop that program, then wait or run systemctl restart thsm-agent`
        : `but is not suspended: stop that program, or run thsm agent set --block ${name}`;
      if (standing.reported) reports.push(`${name} ${texts[standing.reported.excess]}, ${action}`);
    }
    this.#context.suspended = suspended;
    warnings.set("budget", reports.length > 0 ? reports.join(". ") : undefined);
  }

  async #read(): Promise<Readings | undefined> {
    const { connection, files } = this.#context;
    const { name, monitorPort } = files.config;
    let lists: (Listed[] | undefined)[] = [undefined];
    if (connection !== undefined && isConnected(connection))
      lists = await Promise.all(
        [{}, newestClosed].map((one) => listConnections(connection, name, one)),
      );
    else if (monitorPort !== undefined) lists = [await listOverHttp(monitorPort)];
    if (lists.includes(undefined)) return undefined;
    const now = new Map(lists.flatMap((list = []) => list.map((one) => [one.cid, one] as const)));
    // The first list is compared with itself, because it covers an unknown time.
    const last = this.#last ?? { now, atMs: 0 };
    this.#last = { now, atMs: performance.now() };
    return { before: last.now, now, seconds: (this.#last.atMs - last.atMs) / 1000 };
  }

  /** The one node that may be suspended now. Reading the keys takes time and memory, so it waits for a suspect. */
  #spareNode(): string | undefined {
    const { files, connection } = this.#context;
    const isSuspect = (node: string): boolean => this.#standings.get(node)?.reported !== undefined;
    if (
      this.#watch !== undefined &&
      (this.#watch.nats !== connection || !isSuspect(this.#watch.node))
    ) {
      this.#watch.close();
      this.#watch = undefined;
    }
    const suspect = files.cluster.nodes.find(({ name }) => isSuspect(name));
    if (suspect && connection) this.#watch ??= watchQuorum(files.cluster, connection, suspect.name);
    return this.#watch?.isSpare() === true ? this.#watch.node : undefined;
  }
}
