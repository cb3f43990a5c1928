/** @module Decides from a server's list of connections whether a member is over its budget, and suspends it. No I/O. */

/** Half of what a server accepts. */
export const maxConnections = 128;
const maxLoginsPerSecond = 20;
const firstPeriodMs = 60_000;
const maxPeriodMs = 16 * 60_000;
/** How long an excess stays reported without a suspension. */
const reportMs = 30_000;

/** An entry of nats-server's CONNZ. Only a closed connection has a `reason`. */
export interface Listed {
  readonly authorized_user?: string;
  readonly cid: number;
  readonly reason?: string;
}

/** Two successive lists, by `cid`. */
export interface Readings {
  readonly before: ReadonlyMap<number, Listed>;
  readonly now: ReadonlyMap<number, Listed>;
  readonly seconds: number;
}

export type Excess = "connections" | "logins";

export interface Standing {
  /** What the latest readings showed. */
  readonly seen?: Excess | undefined;
  readonly reported?: { readonly excess: Excess; readonly untilMs: number } | undefined;
  /** The end and the length of the latest suspension. */
  readonly untilMs: number;
  readonly periodMs: number;
}

export const goodStanding: Standing = { untilMs: -Infinity, periodMs: 0 };

/** Without `maySuspend`, a suspension ends at once. `readings` is undefined if the server did not respond. */
export function judge(
  before: Standing,
  member: { readonly login: string; readonly maySuspend: boolean },
  readings: Readings | undefined,
  nowMs: number,
): Standing {
  const measured = readings && measure(member.login, readings);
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

function measure(login: string, { before, now, seconds }: Readings): Partial<Standing> {
  // A second CONNECT puts any login on a connection. The server then closes it, but not for these reasons.
  const own = [...now.values()].filter(
    ({ authorized_user: user, reason = "Client Closed" }) =>
      user === login && /^(Client Closed|Read Error)$/.test(reason),
  );
  const open = own.filter(({ reason }) => reason === undefined);
  if (open.length > maxConnections) return { seen: "connections" };
  const logins = own.filter(({ cid, reason }) => reason !== undefined && !before.has(cid));
  return { seen: logins.length > maxLoginsPerSecond * seconds ? "logins" : undefined };
}

/** Whether each of these keys of which `node` has a share keeps its quorum without that node. */
export function isSpare(
  node: string,
  keys: readonly { keyId: string; dealing: { parties: readonly string[]; threshold: number } }[],
  canSign: (holder: string, keyId: string) => boolean,
): boolean {
  return keys.every(({ keyId, dealing: { parties, threshold } }) => {
    const others = parties.filter((holder) => holder !== node && canSign(holder, keyId));
    return !parties.includes(node) || others.length >= threshold;
  });
}
