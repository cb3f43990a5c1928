/** @module Applies `budget-plan.ts` to every member. Suspensions are kept only in memory, so a restart of the agent ends them. */
import { existsSync } from "node:fs";
import type { NatsConnection } from "nats";
import { isConnected } from "../streams/connection/connection.js";
import { goodStanding, judge, maxConnections } from "./budget-plan.js";
import type { Excess, Listed, Readings, Standing } from "./budget-plan.js";
import { listConnections, listOverHttp } from "./connection-list.js";
import { watchQuorum, type QuorumWatch } from "./quorum-watch.js";
import type { AgentContext } from "./session.js";

/** The server remembers 10,000 closed connections, which are too many to read every second. */
const newestClosed = { state: 1, sort: "stop", limit: 64 };
/** While the same connections stay open and no member is suspect, only one in this many readings lists the closed ones. */
const quietReadings = 5;
const texts: Readonly<Record<Excess, string>> = {
  connections: `holds more than ${maxConnections} connections`,
  logins: "connects too often",
  traffic: "publishes more than its budget",
};

export class Budgets {
  readonly #context: AgentContext;
  readonly #standings = new Map<string, Standing>();
  #watch: QuorumWatch | undefined;
  #last: { readonly now: Readings["now"]; readonly atMs: number } | undefined;
  #closed: { readonly list: Listed[]; readonly open: string; left: number } | undefined;

  constructor(context: AgentContext) {
    this.#context = context;
  }

  /** Whether a flood awaits its second reading. Each second of it can cost the servers several seconds of writing. */
  get isUrgent(): boolean {
    return [...this.#standings.values()].some((one) => one.seen === "traffic" && !one.reported);
  }

  async pass(): Promise<void> {
    const { files, warnings, livePeers } = this.#context;
    // Each change restarts an isolated server, which would end the peers' suspensions here, and so repeat.
    const isIsolated = existsSync(files.path("isolated"));
    const enforceBudgets = files.config.enforceBudgets !== false && !isIsolated;
    const readings = await this.#read().catch(() => undefined);
    // Otherwise a member would continue on each server in turn.
    const elsewhere = livePeers?.().flatMap((peer) => peer.suspended) ?? [];
    const [nowMs, spare] = [performance.now(), this.#spareNode(elsewhere)];
    const [all, own, reports]: [string[], string[], string[]] = [[], [], []];
    for (const { name, role, login } of files.cluster.members.filter(({ retired }) => !retired)) {
      const maySuspend = enforceBudgets && (role !== "node" || name === spare);
      const before = this.#standings.get(name) ?? goodStanding;
      const standing = judge(before, { login, role, maySuspend }, readings, nowMs);
      this.#standings.set(name, standing);
      const isOut = nowMs < standing.untilMs;
      if (isOut) own.push(name);
      if (isOut || (maySuspend && elsewhere.includes(name))) all.push(name);
      const action = isOut
        ? `and is suspended for ${standing.periodMs / 60_000} min: stop that program, then wait or run systemctl restart thsm-agent`
        : `but is not suspended: stop that program, or run thsm agent set --block ${name}`;
      if (standing.reported) reports.push(`${name} ${texts[standing.reported.excess]}, ${action}`);
    }
    this.#context.suspended = { all, own };
    warnings.set("budget", reports.length > 0 ? reports.join(". ") : undefined);
  }

  async #read(): Promise<Readings | undefined> {
    const { connection, files } = this.#context;
    const { name, monitorPort } = files.config;
    const lists =
      connection !== undefined && isConnected(connection)
        ? await this.#list(connection, name)
        : [await listOverHttp(monitorPort)];
    if (lists.includes(undefined)) return undefined;
    const now = new Map(lists.flatMap((list = []) => list.map((one) => [one.cid, one] as const)));
    // The first list is compared with itself, because it covers an unknown time.
    const last = this.#last ?? { now, atMs: 0 };
    this.#last = { now, atMs: performance.now() };
    return { before: last.now, now, seconds: (this.#last.atMs - last.atMs) / 1000 };
  }

  /** The open connections, then the closed ones. A member that keeps connecting soon shows among the open ones too. */
  async #list(connection: NatsConnection, name: string): Promise<(Listed[] | undefined)[]> {
    const standings = [...this.#standings.values()];
    const isQuiet = standings.every(({ seen, reported }) => (seen ?? reported) === undefined);
    const listClosed = (): Promise<Listed[] | undefined> =>
      listConnections(connection, name, newestClosed);
    const kept = isQuiet && this.#closed && this.#closed.left-- > 0 ? this.#closed : undefined;
    // A flooded server answers slowly, so the requests do not wait for each other.
    const [open, early] = await Promise.all([
      listConnections(connection, name, {}),
      kept ? undefined : listClosed(),
    ]);
    const ids = open?.map(({ cid, start }) => `${cid} ${start}`).join() ?? "";
    if (kept?.open === ids) return [open, kept.list];
    const list = early ?? (await listClosed());
    this.#closed = list && { list, open: ids, left: quietReadings - 1 };
    return [open, list];
  }

  /** The one node that may be suspended now. Reading the keys takes time and memory, so it waits for a suspect. */
  #spareNode(elsewhere: readonly string[]): string | undefined {
    const { files, connection, suspended } = this.#context;
    const names = files.cluster.partyNames;
    // A node that is suspended stays the suspect, so that another one cannot release it.
    const suspect =
      names.find((name) => [...(suspended?.own ?? []), ...elsewhere].includes(name)) ??
      names.find((name) => (this.#standings.get(name)?.reported?.excess ?? "logins") !== "logins");
    if (this.#watch?.nats !== connection || this.#watch?.node !== suspect) {
      this.#watch?.close();
      this.#watch = undefined;
    }
    if (suspect && connection) this.#watch ??= watchQuorum(files.cluster, connection, suspect);
    return this.#watch?.isSpare() === true ? suspect : undefined;
  }
}
