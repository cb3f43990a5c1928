/**
 * @module The rules for a refresh: who may publish each event, when an attempt has failed, and when the new
 * shares sign. Holders and audits check separately that the new public record matches the dealers'
 * commitments. No rule depends on the current cluster.toml; nodes themselves take part only for a client of
 * the token.
 */
import type { KeyEvent } from "../streams/keys.js";
import type {
  KeyRefreshed,
  RefreshDealt,
  RefreshedActivated,
  RefreshEnded,
  RefreshEvent,
  RefreshKnown,
  RefreshProposed,
  RefreshReady,
  RefreshRefused,
} from "../streams/refreshes.js";
import { newDealing, type DealingRecord } from "./dealing.js";
import type { KeyRecord, RefreshRecord } from "./key-record.js";
import { differenceOf, firstFreeEpoch, takeOver } from "./redeal-life.js";
import { unknownProposal, conflict, unauthorised, type KeyRefusal } from "./refusal.js";

type RefreshStep = Exclude<RefreshEvent, { party: number }>;

export function isRefreshStep(event: KeyEvent): event is RefreshStep {
  return !("party" in event) && event.type.startsWith("refresh");
}

/**
 * The open attempts. Each client may have one, so that no client can block others by leaving an attempt open.
 * The first activation ends them all.
 */
export function openRefreshes({ refreshes }: Pick<KeyRecord, "refreshes">): RefreshRecord[] {
  return refreshes.filter(({ end }) => end === undefined);
}

/**
 * The number of refreshed dealings, including failed ones, since the key was last dealt. Shares grow with
 * each.
 */
export function refreshCount({ dealing, others }: Pick<KeyRecord, "dealing" | "others">): number {
  const all = [dealing, ...others];
  const dealt = all.filter(
    ({ kind, state }) => kind !== "refreshed" && state !== "proposed" && state !== "abandoned",
  );
  const since = Math.max(0, ...dealt.map(({ epoch }) => epoch));
  return all.filter(({ kind, epoch }) => kind === "refreshed" && epoch > since).length;
}

/** @see advanceKey */
export function advanceRefresh(
  before: KeyRecord,
  event: RefreshStep,
  hash: string,
): KeyRecord | KeyRefusal {
  if (event.type === "refresh-proposed") return propose(before, event, hash);
  if (event.type === "refreshed-activated") return activate(before, event);
  const name = event.type === "refreshed" ? event.refresh : event.proposal;
  const refresh = before.refreshes.find((one) => one.hash === name);
  if (refresh === undefined) return unknownProposal();
  if (event.type === "refreshed") return deal(before, refresh, event, hash);
  return "node" in event
    ? applyNodeEvent(before, refresh, event)
    : applyClientEvent(before, refresh, event);
}

function propose(
  before: KeyRecord,
  request: RefreshProposed,
  hash: string,
): KeyRecord | KeyRefusal {
  const { state, dealing, others, refreshes } = before;
  if (refreshes.some((one) => one.hash === hash)) return before;
  if (state !== "active") return conflict(`the key is ${state}`);
  const base = [dealing, ...others].find((one) => one.hash === request.proposal);
  if (base === undefined) return unknownProposal();
  const { parties, threshold } = base;
  if (
    request.dealers.length !== threshold ||
    request.dealers.some((party) => party > parties.length)
  ) {
    return conflict(`a refresh needs ${threshold} of the key's parties as dealers`);
  }
  const refresh: RefreshRecord = {
    hash,
    request,
    ready: new Map(),
    dealt: new Map(),
    isDealt: false,
    dealing: undefined,
    end: refusalReason(before, base),
  };
  // A client's new request implies that the process behind its earlier one is gone.
  const free = openRefreshes(before)
    .filter((one) => one.request.client === request.client)
    .reduce(
      (record, one) => finish(record, one, "the same client requested another refresh"),
      before,
    );
  const followers = new Set([...free.followers, request.client]);
  return pruned({ ...free, followers, refreshes: [...free.refreshes, refresh] });
}

function refusalReason({ dealing }: KeyRecord, base: DealingRecord): string | undefined {
  // With two concurrent requests, the second may name a dealing that the first has replaced.
  if (base !== dealing) return "another operation changed the key's shares first";
  return base.holders.length < base.parties.length
    ? "not all parties of the key hold a share: run thsm key redeal"
    : undefined;
}

function applyNodeEvent(
  before: KeyRecord,
  refresh: RefreshRecord,
  event: RefreshReady | RefreshRefused | RefreshDealt,
): KeyRecord | KeyRefusal {
  const { node } = event;
  const { ready, dealt, request, end } = refresh;
  const base = [before.dealing, ...before.others].find(({ hash }) => hash === request.proposal);
  const party = (base?.parties.indexOf(node) ?? -1) + 1;
  if (base === undefined || party === 0) return unauthorised(`${node} has no share of this key`);
  // A late event was in flight. It has no effect, and is not misbehaviour.
  if (end !== undefined) return before;
  if (event.type === "refresh-refused") return finish(before, refresh, `${node}: ${event.reason}`);
  if (event.type === "refresh-ready") {
    const known = ready.get(party);
    if (known === event.sealingKey) return before;
    if (known === undefined) {
      return withRefresh(before, refresh, {
        ready: new Map([...ready, [party, event.sealingKey]]),
      });
    }
    // The node has restarted and cannot open what was sealed to its first key, or it runs twice.
    return finish(before, refresh, `${node} announced two different one-time keys`);
  }
  if (!request.dealers.includes(party))
    return unauthorised(`${node} is not a dealer of this refresh`);
  if (ready.size < base.parties.length) return conflict("not all its parties are ready");
  const { commitments } = event;
  if (commitments.length !== base.threshold - 1)
    return conflict("it commits to a polynomial of the wrong degree");
  const known = dealt.get(party);
  if (known === undefined) {
    const all = new Map([...dealt, [party, commitments]]);
    return withRefresh(before, refresh, {
      dealt: all,
      isDealt: all.size === request.dealers.length,
    });
  }
  return known.join() === commitments.join()
    ? before
    : finish(before, refresh, `${node} published two different commitments`);
}

function applyClientEvent(
  before: KeyRecord,
  refresh: RefreshRecord,
  event: RefreshKnown | RefreshEnded,
): KeyRecord | KeyRefusal {
  const { client } = event;
  if (event.type === "refresh-known") {
    return before.followers.has(client)
      ? before
      : { ...before, followers: new Set([...before.followers, client]) };
  }
  // If the client is gone, any holder can end the attempt with `refresh-refused`.
  if (client !== refresh.request.client)
    return unauthorised(
      `only ${refresh.request.client}, which requested the refresh, may cancel it`,
    );
  return refresh.end === undefined ? finish(before, refresh, event.reason) : before;
}

function deal(
  before: KeyRecord,
  refresh: RefreshRecord,
  event: KeyRefreshed,
  hash: string,
): KeyRecord | KeyRefusal {
  const { request, isDealt, dealing, end } = refresh;
  if (event.client !== request.client)
    return unauthorised(
      `only ${request.client}, which requested the refresh, may publish its dealing`,
    );
  if (!isDealt) return conflict("not all dealers have published their commitments");
  if (dealing === hash || event.epoch < firstFreeEpoch(before)) return before;
  const fault = differenceOf(before, before.dealing, event);
  if (fault !== undefined) return conflict(fault);
  const next = newDealing(event, hash, request.proposal);
  if (end !== undefined) {
    // The dealing was in flight when the attempt ended. Record it, so that its parties' events are legal.
    const others = [...before.others, { ...next, state: "abandoned" as const }];
    return dealing === undefined
      ? withRefresh({ ...before, others }, refresh, { dealing: hash })
      : before;
  }
  if (dealing !== undefined) return conflict("the refresh already has a dealing");
  return withRefresh({ ...before, others: [...before.others, next] }, refresh, { dealing: hash });
}

function activate(before: KeyRecord, event: RefreshedActivated): KeyRecord | KeyRefusal {
  const next = before.others.find(({ hash }) => hash === event.proposal);
  const refresh = before.refreshes.find(({ dealing }) => dealing === event.proposal);
  if (refresh === undefined) return unknownProposal();
  if (event.client !== refresh.request.client) {
    return unauthorised(
      `only ${refresh.request.client}, which requested the refresh, may activate it`,
    );
  }
  if (before.state !== "active" || next?.state !== "proposed") return before;
  if (next.accepted.size < next.parties.length) {
    return conflict("not all its parties have accepted their shares");
  }
  return pruned(takeOver(before, next));
}

/** Ends an attempt, and abandons its dealing unless that is active. */
function finish(before: KeyRecord, refresh: RefreshRecord, end: string): KeyRecord {
  const others = before.others.map((one): DealingRecord =>
    one.hash === refresh.dealing && one.state === "proposed" ? { ...one, state: "abandoned" } : one,
  );
  return pruned(withRefresh({ ...before, others }, refresh, { end }));
}

/** How many ended attempts are kept, so that their late events are still recognised. */
const rememberedEnds = 16;

/**
 * Bounds the record over years of refreshes: keeps only the newest ended attempts, without keys and
 * commitments.
 */
function pruned(record: KeyRecord): KeyRecord {
  const ended = record.refreshes.filter(({ end }) => end !== undefined);
  const forgotten = new Set(ended.slice(0, -rememberedEnds));
  const refreshes = record.refreshes.flatMap((one): RefreshRecord[] => {
    if (forgotten.has(one)) return [];
    const isBare = one.end === undefined || one.ready.size === 0;
    return [isBare ? one : { ...one, ready: new Map(), dealt: new Map() }];
  });
  return { ...record, refreshes };
}

function withRefresh(
  before: KeyRecord,
  refresh: RefreshRecord,
  change: Partial<RefreshRecord>,
): KeyRecord {
  const refreshes = before.refreshes.map((one) =>
    one.hash === refresh.hash ? { ...refresh, ...change } : one,
  );
  return { ...before, refreshes };
}
