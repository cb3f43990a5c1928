/**
 * @module Replays THSM_KEY with the life-cycle rules that nodes and clients use. It also reports unauthorised
 * events, invalid public records, and events that no honest node publishes.
 */
import { unlessRefused } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { fromBase64url } from "../../base/util/encoding.js";
import { followsFrom, isKnownScheme } from "../../keys/group-key.js";
import {
  isBlank,
  isDealing,
  type Dealing,
  type DealingRecord,
  type PartyStep,
} from "../../keys/dealing.js";
import { needsGuard } from "../../keys/guard-record.js";
import { recordFault } from "../../keys/joint-round.js";
import { openJoints } from "../../keys/joint.js";
import { hasProved } from "../../keys/settlement.js";
import { isRefusal } from "../../keys/refusal.js";
import {
  dealingsOf,
  dealingWith,
  jointsOf,
  viewAtDealing,
  redealsOf,
  refreshesOf,
  type KeyRecord,
} from "../../keys/key-record.js";
import { KeyTracker } from "../../keys/key-tracker.js";
import { findBase } from "../../keys/redeal.js";
import { isStep, stepOf, type KeyEvent, type StepEvent } from "../../streams/wire/keys.js";
import type { ShareMessage } from "../../streams/wire/shares.js";
import { schemeOf, type ThresholdKey } from "../../scheme/index.js";
import { thresholdKeyOf } from "../../keys/threshold-key.js";
import type { Read } from "./admit.js";
import type { FindingCode, Reporter } from "./findings.js";
import { GuardHistory } from "./guard-history.js";
import { LateEvents } from "./late-events.js";
import type { RosterTracker } from "../../keys/roster-tracker.js";

type Activation = Read<StepEvent<"activate">>;

/** One dealing of a key, with the extra state that an audit needs. */
export interface AuditedKey {
  /** As the dealing's parties see it. */
  readonly record: KeyRecord;
  dealing: DealingRecord;
  /** Undefined for an unknown scheme. The audit then checks the key's life cycle, but not its signatures. */
  readonly key: ThresholdKey | undefined;
  activation: Activation | undefined;
  /** Party → number of the event in its node's chain. */
  readonly acceptedAt: Map<number, number>;
  readonly erasedAt: Map<number, number>;
  /** Party → the chain number from which it enforces the zone restriction. */
  readonly zoneKnownAt: Map<number, number>;
}

export class KeyHistory {
  readonly #cluster: Cluster;
  readonly #report: Reporter;
  readonly #lives: KeyTracker;
  /** The dealings with valid public values, by proposal hash. */
  readonly #dealings = new Map<string, AuditedKey>();
  /** The hashes of the dealings that the records have forgotten, by `key epoch`. */
  readonly #pruned = new Map<string, string>();
  readonly #guards = new Map<string, GuardHistory>();
  readonly #seen = new Set<string>();
  readonly #late = new LateEvents((client, token) => this.mayUse(client, token));

  constructor(cluster: Cluster, report: Reporter) {
    this.#cluster = cluster;
    this.#report = report;
    this.#lives = new KeyTracker(cluster, {
      onRejudged: (record) => this.#updateDealings(record),
      onPruned: ({ proposal, epoch, hash }) => this.#pruned.set(`${proposal.key} ${epoch}`, hash),
    });
  }

  get rosters(): RosterTracker {
    return this.#lives.rosters;
  }

  get size(): number {
    return new Set([...this.#dealings.values()].map(({ record }) => record.keyId)).size;
  }

  /**
   * Finds a dealing of the key. If `named` is given, returns the dealing with that hash or undefined.
   * Otherwise returns the dealing of `epoch`, or else the present one.
   */
  get(key: string, epoch?: number, named?: string): AuditedKey | undefined {
    const record = this.record(key);
    if (named !== undefined) {
      const one = this.#dealings.get(named);
      return one?.record.keyId === key ? one : undefined;
    }
    if (record === undefined) return undefined;
    const { dealing, others } = record;
    if (epoch === dealing.epoch) return this.#dealings.get(dealing.hash);
    const wanted = others.find((one) => one.epoch === epoch)?.hash;
    return this.#dealings.get(wanted ?? this.#pruned.get(`${key} ${epoch}`) ?? dealing.hash);
  }

  /** The record as nodes and clients see it. */
  record(key: string): KeyRecord | undefined {
    return this.#lives.get(key);
  }

  /** Undefined for a key that was never locked and has no statement. */
  guards(key: string): GuardHistory | undefined {
    return this.#guards.get(key);
  }

  /** Every activation. The caller checks that each has a test signature. */
  *activations(): Generator<Activation> {
    for (const { activation } of this.#dealings.values())
      if (activation !== undefined) yield activation;
  }

  /** Whether the client belongs to the token, today or at the position that has been read. */
  mayUse(client: string, token: string): boolean {
    return this.#lives.mayUse(client, token);
  }

  /** Whether the node had the right to answer this client. */
  mayServe(
    client: string,
    record: KeyRecord,
    { node, n }: Pick<ShareMessage, "node" | "n">,
  ): boolean {
    const isMember = this.#cluster.mayUse(client, record.proposal.token);
    return isMember || this.#lives.wasServedRightly(client, record, node, n);
  }

  /**
   * Returns "repeat" for a message that was stored before. It is not reported twice, but a node's event may
   * take effect only now.
   */
  add(event: Read<KeyEvent>): "new" | "repeat" {
    const { message, body } = event;
    const isRepeat = this.#seen.has(message.hash);
    this.#seen.add(message.hash);
    const before = this.record(body.key);
    const after = this.#lives.judge(body, message.hash);
    if (after === undefined) return isRepeat ? "repeat" : "new";
    const wrong = isRefusal(after) ? after.reason : this.#take(event, before, after);
    if (before !== undefined && !isRefusal(after)) {
      this.#reportUnusedShares(event, before, after);
      this.#late.see(event, before, after);
    }
    if (isRepeat) return "repeat";
    if (before !== undefined && isRefusal(after) && this.#late.takeRefused(event, before)) {
      const what = "which had no effect, because the key had just been destroyed";
      this.#reportFinding("AUDIT_KEY_EVENT_REPEATED", event, what);
    } else if (wrong !== undefined) {
      this.#reportFinding("AUDIT_KEY_EVENT_ILLEGAL", event, `but the event is invalid: ${wrong}`);
    } else if (body.type === "proposed" && !isKnownScheme(body)) {
      const { algorithm, scheme } = body;
      const what = `with algorithm ${algorithm} and scheme ${scheme}, which this version does not support: the key's signatures are not verified`;
      this.#reportFinding("AUDIT_UNKNOWN_EVENT", event, what);
    } else if (before === after && isStep(body, "cancel", "destroy", "erase")) {
      // Two members may publish these concurrently, and one may repeat them.
      this.#reportFinding("AUDIT_KEY_EVENT_REPEATED", event, "which had already been recorded");
    }
    return "new";
  }

  /** Returns a fault that the life-cycle rules do not detect, if there is one. */
  #take(
    event: Read<KeyEvent>,
    before: KeyRecord | undefined,
    after: KeyRecord,
  ): string | undefined {
    const { body } = event;
    this.#updateDealings(after);
    if (needsGuard(after) || after.statements.length > 0) {
      const guards = this.#guards.getOrInsertComputed(body.key, () => new GuardHistory());
      guards.see(body, event.message.hash, before ?? after, after);
    }
    if (before === undefined) return this.#register(after);
    if (isDealing(body) && after !== before) {
      return (
        this.#register(recordInNewDealing(after, event.message.hash)) ??
        this.#refreshFault(before, body) ??
        jointFault(before, body)
      );
    }
    this.#remember(event);
    return dishonestEventFault(before, body) ?? this.#confirmationFault(body);
  }

  #confirmationFault(body: KeyEvent): string | undefined {
    if (body.type !== "joint-confirmed" && body.type !== "share-proved") return undefined;
    const { dealing, key } = this.#dealings.get(body.proposal) ?? {};
    // A late confirmation is not recorded.
    if (key === undefined || dealing?.proofs.has(body.party) !== true) return undefined;
    return hasProved(dealing, key, body.party)
      ? undefined
      : "the node's proof of its share is wrong";
  }

  /** A requester who obtains the shares and never deals may have wanted only the key. */
  #reportUnusedShares(event: Read<KeyEvent>, before: KeyRecord, after: KeyRecord): void {
    if (before.changes === after.changes) return;
    const open = new Set(
      redealsOf(before)
        .filter(({ end }) => end === undefined)
        .map(({ hash }) => hash),
    );
    for (const { hash, end, released, dealing, request } of redealsOf(after)) {
      const hasEnded = end !== undefined && open.has(hash);
      if (!hasEnded || dealing === after.dealing.hash) continue;
      if (jointsOf(after).some(({ parent, hasDealt }) => parent === hash && hasDealt)) {
        const what = `which ended a resharing after sub-shares had been sent to ${request.parties.join(", ")}`;
        this.#reportFinding("AUDIT_SHARES_RELEASED_UNUSED", event, what);
      }
      if (released.size < findBase(after, request).threshold) continue;
      const what = `which ended a redeal after ${[...released].join(", ")} had released their shares to client ${request.client}`;
      this.#reportFinding("AUDIT_SHARES_RELEASED_UNUSED", event, what);
    }
  }

  #updateDealings(record: KeyRecord): void {
    for (const dealing of dealingsOf(record)) {
      const known = this.#dealings.get(dealing.hash);
      if (known !== undefined) known.dealing = dealing;
    }
  }

  /** Registers a dealing. Returns why its well-formed proposal is invalid, if it is. */
  #register(record: KeyRecord): string | undefined {
    const { keyId, proposal, dealing, isAuthorised } = record;
    const isKnown = isKnownScheme(proposal) && !isBlank(proposal);
    const key = isKnown ? unlessRefused(() => thresholdKeyOf(proposal)) : undefined;
    if (isKnown && key === undefined) return "the key's public values are out of range";
    const records = this.#lives;
    this.#dealings.set(dealing.hash, {
      dealing,
      key,
      activation: undefined,
      acceptedAt: new Map(),
      erasedAt: new Map(),
      zoneKnownAt: new Map(),
      // Computed on demand: after years of refreshes, there are too many dealings to update at each event.
      get record() {
        return viewAtDealing(records.get(keyId) ?? record, this.dealing);
      },
    });
    const hadRight = isAuthorised || this.mayUse(proposal.client, proposal.token);
    return hadRight ? undefined : `the client may not use token ${proposal.token}`;
  }

  /** Recomputes the public record of a refresh from the commitments, and reports a mismatch. */
  #refreshFault(before: KeyRecord, body: Dealing): string | undefined {
    const refresh = refreshesOf(before).find(
      ({ hash }) => body.type === "refreshed" && hash === body.refresh,
    );
    const base = this.#dealings.get(before.dealing.hash)?.key;
    const math = schemeOf(body)?.refresh;
    if (refresh?.end !== undefined || !refresh || !base || !math) return undefined;
    const commitments = refresh.request.dealers.map((party) => bytesOf(refresh.dealt.get(party)));
    const follows = unlessRefused(() => followsFrom(body, math.next(base, commitments)));
    return follows ? undefined : "the new public values do not match the dealers' commitments";
  }

  #remember({ message, body }: Read<KeyEvent>): void {
    if (!("proposal" in body)) return;
    const key = this.#dealings.get(body.proposal);
    if (key === undefined) return;
    if (isStep(body, "activate")) {
      key.activation ??= { message, body };
    } else if ("party" in body) {
      numbersOf(key, stepOf(body))?.getOrInsert(body.party, body.n);
    }
  }

  #reportFinding(code: FindingCode, { message, body }: Read<KeyEvent>, what: string): void {
    const [role, name] = "node" in body ? ["node", body.node] : ["client", body.client];
    this.#report({
      code,
      stream: "THSM_KEY",
      seq: [message.seq],
      key: body.key,
      [role]: name,
      text: `${role} ${name} recorded key ${body.key} as ${body.type} at ${body.time}, ${what}`,
    });
  }
}

function jointFault(before: KeyRecord, body: Dealing): string | undefined {
  const joint = openJoints(before).find(({ hash }) => "joint" in body && hash === body.joint);
  return joint && isKnownScheme(body) ? recordFault(before, joint, body) : undefined;
}

/** The map that stores the chain numbers of this kind of event. */
function numbersOf(
  { acceptedAt, erasedAt, zoneKnownAt }: AuditedKey,
  step: PartyStep,
): Map<number, number> | undefined {
  if (step === "accept") return acceptedAt;
  if (step === "erase") return erasedAt;
  return step === "enforce-zone" ? zoneKnownAt : undefined;
}

function bytesOf(commitments: readonly string[] = []): Uint8Array[] {
  return commitments.map((one) => fromBase64url(one, "commitment"));
}

/** The key as seen by the parties of the dealing with this proposal hash. */
function recordInNewDealing(record: KeyRecord, hash: string): KeyRecord {
  const dealing = record.others.find((one) => one.hash === hash);
  return dealing === undefined ? record : viewAtDealing(record, dealing);
}

/** Detects events that have no effect, but that no honest node publishes. */
function dishonestEventFault(before: KeyRecord, body: KeyEvent): string | undefined {
  if (!("party" in body)) return undefined;
  const dealing = dealingWith(before, body.proposal);
  if (dealing === undefined) return undefined;
  const step = stepOf(body);
  if (step === "accept") {
    if (dealing.accepted.has(body.party)) return "the node had already answered this dealing";
    const wasReady =
      ["refresh", "joint"].includes(dealing.protocol) ||
      dealing.ready.has(body.party) ||
      dealing.state !== "proposed";
    return wasReady ? undefined : "the node had not announced that it was ready for a share";
  }
  if (step === "reject" && dealing.rejected.has(body.party)) {
    return "the node had already answered this dealing";
  }
  return undefined;
}
