/** @module Decides from a server's list of connections whether a member is over its budget, and suspends it. No I/O. */
import type { Stats } from "nats";
import { holderNames } from "../keys/dealing.js";
import type { KeyRecord } from "../keys/key-record.js";
import { burstUnits, costOf, unitsPerSecond } from "../streams/access/budget.js";

/** Half of what a server accepts. */
export const maxConnections = 128;
/** A script that calls thsm starts a process for each login, and one that reconnects in a loop does not. */
const maxLoginsPerSecond = { ours: 20, foreign: 5 };
/** Up to this many of our processes on one login each add a budget. */
const maxProcesses = 4;
/** Other programs have no outbox to send. */
const foreignBurstUnits = 10_000;
/** Another program that spends less than this each second does not reduce the login's budget. */
const quietUnits = 100;
const firstPeriodMs = 60_000;
const maxPeriodMs = 16 * 60_000;
/** How long an excess stays reported without a suspension. */
const reportMs = 30_000;

type Counters = Partial<Record<`${"in" | "out"}_${"msgs" | "bytes"}`, number>>;

/** An entry of nats-server's CONNZ. Only a closed connection has a `reason`. */
export interface Listed extends Counters {
  readonly authorized_user?: string;
  readonly cid: number;
  /** A server that has restarted uses the same values of `cid` again. */
  readonly start?: string;
  readonly name?: string;
  readonly reason?: string;
}

/** Two successive lists, by `cid`. */
export interface Readings {
  readonly before: ReadonlyMap<number, Listed>;
  readonly now: ReadonlyMap<number, Listed>;
  readonly seconds: number;
}

type Member = Readonly<{ login: string; role: string; maySuspend: boolean }>;
export type Excess = "connections" | "logins" | "traffic";

export interface Standing {
  readonly debt: number;
  /** What the latest readings showed. */
  readonly seen?: Excess | undefined;
  readonly reported?: { readonly excess: Excess; readonly untilMs: number } | undefined;
  /** The end and the length of the latest suspension. */
  readonly untilMs: number;
  readonly periodMs: number;
}

export const goodStanding: Standing = { debt: 0, untilMs: -Infinity, periodMs: 0 };

/** Without `maySuspend`, a suspension ends at once. `readings` is undefined if the server did not respond. */
export function judge(
  before: Standing,
  member: Member,
  readings: Readings | undefined,
  nowMs: number,
): Standing {
  const measured = readings && measure(member, readings, before.debt);
  // One reading can misattribute a connection that is just closing.
  const isSure = measured?.seen === "connections" || measured?.seen === before.seen;
  const excess = isSure ? measured?.seen : undefined;
  let { untilMs, periodMs, reported } = before;
  if (!member.maySuspend) untilMs = Math.min(untilMs, nowMs);
  // A refused login costs the server as much as an accepted one, so suspending for logins would not help.
  else if (excess !== undefined && excess !== "logins" && nowMs >= untilMs) {
    periodMs = nowMs < untilMs + maxPeriodMs ? Math.min(maxPeriodMs, 2 * periodMs) : firstPeriodMs;
    untilMs = nowMs + periodMs;
  }
  if (excess !== undefined) reported = { excess, untilMs: nowMs + reportMs };
  if (nowMs >= Math.max(untilMs, reported?.untilMs ?? 0)) reported = undefined;
  return { ...before, ...measured, reported, untilMs, periodMs };
}

function measure({ login, role }: Member, readings: Readings, owed: number): Partial<Standing> {
  const { before, now, seconds } = readings;
  // A second CONNECT puts any login on a connection. The server then closes it, but not for these reasons.
  const own = [...now.values()].filter(
    ({ authorized_user: user, reason = "Client Closed" }) =>
      user === login && /^(Client Closed|Read Error)$/.test(reason),
  );
  const open = own.filter(({ reason }) => reason === undefined);
  if (open.length > maxConnections) return { seen: "connections" };
  const earlier = ({ cid, start }: Listed): Listed | undefined =>
    before.get(cid)?.start === start ? before.get(cid) : undefined;
  const logins = own.filter((one) => one.reason !== undefined && earlier(one) === undefined);
  const cost = (one: Listed): number => costOf(role, statsOf(one), statsOf(earlier(one)));
  const spent = own.reduce((sum, one) => sum + cost(one), 0);
  const isOurs = own.every((one) => isOurProgram(one) || cost(one) <= quietUnits * seconds);
  const budgets = isOurs ? Math.min(maxProcesses, open.length + logins.length) || 1 : 1;
  const limit = isOurs ? budgets * burstUnits : foreignBurstUnits;
  // The limit falls when a process exits. Only new spending may then exceed it.
  const debt = Math.max(0, Math.min(owed, limit) + spent - budgets * unitsPerSecond * seconds);
  // Operators do not pace a recovery.
  if (debt > limit && role !== "operator") return { debt: limit, seen: "traffic" };
  const kind = role === "operator" || logins.every(isOurProgram) ? "ours" : "foreign";
  return { debt, seen: logins.length > maxLoginsPerSecond[kind] * seconds ? "logins" : undefined };
}

function isOurProgram({ name }: Partial<Listed>): boolean {
  return name?.startsWith("thsm ") === true;
}

/**
 * The server's input is the member's output. Only our programs earn credit, because they wait for their replies.
 * Another program could pay for its flood with the server's error messages.
 */
function statsOf(one: Partial<Listed> = {}): Stats {
  const { in_msgs: outMsgs = 0, in_bytes: outBytes = 0 } = one;
  const { out_msgs: inMsgs = 0, out_bytes: inBytes = 0 } = isOurProgram(one) ? one : {};
  return { outMsgs, outBytes, inMsgs, inBytes };
}

/** Whether each of these keys of which `node` has a share keeps its quorum without that node. */
export function isSpare(
  node: string,
  keys: readonly Pick<KeyRecord, "keyId" | "dealing">[],
  canSign: (holder: string, keyId: string) => boolean,
): boolean {
  return keys.every(({ keyId, dealing }) => {
    const holders = holderNames(dealing);
    const others = holders.filter((holder) => holder !== node && canSign(holder, keyId));
    return !holders.includes(node) || others.length >= dealing.threshold;
  });
}
