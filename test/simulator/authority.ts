/**
 * @module Which destructions in a history are authorised. This is the specification, written without the product's
 * rules. While the honest nodes disagree on a token's members, it allows either outcome.
 */
import { deletionWasDue, leaseExpired } from "../../src/client/keys/expiring-keys.js";
import { sessionKeyEnded } from "../../src/client/keys/session-keys.js";
import type { StoredMessage } from "../../src/streams/wire/envelope.js";
import { neverEnds } from "../../src/streams/wire/key-attributes.js";
import type { Key } from "./ledger.js";
import { bodyOf, token, type Body } from "./members.js";
import { oldLeaseEnded } from "./sessions.js";

export interface Destruction {
  readonly hash: string;
  readonly timeMs: number;
  readonly endsSessionKey: boolean;
  /** Positions of the revivals that cancel it. */
  readonly revivals: readonly number[];
}

interface Decision {
  readonly hash: string;
  readonly body: Body;
  readonly position: number;
  /** Whether some honest node, and whether every honest node, had its sender in the token when it was first stored. */
  readonly mayCount: boolean;
  readonly mustCount: boolean;
}

export function authorisedDestructions(
  key: Key,
  history: readonly StoredMessage[],
  honestNodes: readonly string[],
  everMembers: ReadonlySet<string>,
  rosterClients: readonly (readonly string[] | undefined)[],
): Destruction[] {
  const decisions = new Map<string, Decision>();
  for (const [position, message] of history.entries()) {
    const [{ hash }, body] = [message, bodyOf(message)];
    const { client, proposal } = body;
    const isProposed = hash === key.hash || decisions.has(key.hash);
    const isOfKey = hash === key.hash || proposal === key.hash;
    if (client === undefined || !isProposed || !isOfKey || decisions.has(hash)) continue;
    const votes = honestNodes.map(
      (node) =>
        rosterClients[position]?.includes(client) ??
        announcementAt(history, node, position)?.members.includes(`${token}/${client}`),
    );
    const mayCount = votes.some((vote) => vote ?? everMembers.has(client));
    decisions.set(hash, { hash, body, position, mayCount, mustCount: votes.every(Boolean) });
  }
  const all = [...decisions.values()];
  return all
    .filter((one) => one.body.type === "destroyed" && one.mayCount)
    .filter((one) => !isAutomatic(one) || carriesOutLetGo(one, all))
    .filter((one) => !endsSessionKey(one.body) || !followsCopy(one, all))
    .map(({ hash, body, position }) => ({
      hash,
      endsSessionKey: endsSessionKey(body),
      timeMs: Date.parse(body.time),
      revivals: all
        .filter((one) => one.body.after === hash && one.mustCount && one.position > position)
        .map((one) => one.position),
    }));
}

function endsSessionKey({ reason = "" }: Body): boolean {
  return [sessionKeyEnded, leaseExpired, oldLeaseEnded].some((one) => reason.startsWith(one));
}

/** The end of a session, or of a lease, has no authority over a key that was made permanent after its activation. */
function followsCopy(destruction: Decision, all: readonly Decision[]): boolean {
  const activation = all.find(({ body }) => body.type === "activated")?.position ?? Infinity;
  return all.some(
    ({ body, mustCount, position }) =>
      body.type === "bound" &&
      body.ends === neverEnds &&
      mustCount &&
      position > activation &&
      position < destruction.position,
  );
}

function isAutomatic({ body }: Decision): boolean {
  return body.reason?.startsWith(deletionWasDue) === true;
}

/** An automatic destruction has no authority of its own. It needs a `let-go` that is due and that nobody has cancelled. */
function carriesOutLetGo(destruction: Decision, all: readonly Decision[]): boolean {
  const before = all.filter(({ position }) => position < destruction.position);
  const keeps = before.filter(({ body, mustCount }) => body.type === "kept" && mustCount);
  return before.some(
    ({ body, mayCount, position }) =>
      body.type === "let-go" &&
      mayCount &&
      body.ends <= destruction.body.time &&
      keeps.every((kept) => kept.position < position && kept.body.time <= body.time),
  );
}

/** A node's first announcement also covers what precedes it. */
function announcementAt(
  history: readonly StoredMessage[],
  node: string,
  position: number,
): Body | undefined {
  let found: Body | undefined;
  for (const [at, message] of history.entries()) {
    if (found !== undefined && at > position) break;
    const body = bodyOf(message);
    if (body.type === "node-settings" && body.node === node && body.n > (found?.n ?? 0))
      found = body;
  }
  return found;
}
