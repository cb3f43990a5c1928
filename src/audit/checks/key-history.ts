/**
 * @module The life of every key as THSM_KEY tells it, by the rules that nodes and clients act on, and
 * what an auditor has to say beyond them: steps that were not their sender's to take, records that no
 * dealer can have made, answers that no honest node gives.
 */
import { HsmError } from "../../errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { fromBase64url } from "../../util/encoding.js";
import { followsFrom, isKnownScheme, thresholdKeyOf } from "../../keys/group-key.js";
import {
  isDealing,
  wordOf,
  type Dealing,
  type DealingRecord,
  type Word,
} from "../../keys/dealing.js";
import { dealingsOf, isRefusal, recordIn, type KeyRecord } from "../../keys/key-life.js";
import { KeyLives } from "../../keys/key-lives.js";
import { baseOf } from "../../keys/redeal-life.js";
import type { Proposal } from "../../streams/key-event.js";
import type { KeyActivated, KeyEvent } from "../../streams/keys.js";
import type { RedealtActivated } from "../../streams/redeals.js";
import type { RefreshedActivated } from "../../streams/refreshes.js";
import type { ShareMessage } from "../../streams/shares.js";
import { schemeOf, type ThresholdKey } from "../../scheme/index.js";
import type { Read } from "./admit.js";
import type { FindingCode, Reporter } from "./findings.js";

type Activation = Read<KeyActivated | RedealtActivated | RefreshedActivated>;

/** A key of the history in one of its dealings, and of that what an audit has to know beside the record. */
export interface AuditedKey {
  /** As the dealing's parties see it. */
  readonly record: KeyRecord;
  dealing: DealingRecord;
  /** Undefined for a key of a later version's scheme: its life can be judged, its signatures cannot. */
  readonly key: ThresholdKey | undefined;
  activation: Activation | undefined;
  /** Party → number of the event in its node's chain. */
  readonly acceptedAt: Map<number, number>;
  readonly erasedAt: Map<number, number>;
  /** From when on a party keeps to the key's zone. */
  readonly zoneKnownAt: Map<number, number>;
}

export class KeyHistory {
  readonly #cluster: Cluster;
  readonly #report: Reporter;
  readonly #lives: KeyLives;
  /** Those whose numbers a dealer can have made: by dealing, the hash of its proposal. */
  readonly #dealings = new Map<string, AuditedKey>();
  readonly #seen = new Set<string>();

  constructor(cluster: Cluster, report: Reporter) {
    this.#cluster = cluster;
    this.#report = report;
    this.#lives = new KeyLives(cluster, { onRejudged: (record) => this.#updateDealings(record) });
  }

  get size(): number {
    return new Set([...this.#dealings.values()].map(({ record }) => record.keyId)).size;
  }

  /**
   * The key in its present dealing, or in that of an epoch if there is one; in that which a request names if it names one:
   * undefined when that is not on record.
   */
  get(key: string, epoch?: number, named?: string): AuditedKey | undefined {
    const record = this.record(key);
    if (named !== undefined) {
      const one = this.#dealings.get(named);
      return one?.record.keyId === key ? one : undefined;
    }
    if (record === undefined) return undefined;
    const { dealing, others } = record;
    const wanted = others.find((one) => one.epoch === epoch) ?? dealing;
    return this.#dealings.get(wanted.hash);
  }

  /** What nodes and clients see. */
  record(key: string): KeyRecord | undefined {
    return this.#lives.get(key);
  }

  /** Every activation, with its key: whether the test signature is there, the signings tell. */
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

  /** "repeat" for bytes that were stored before: they are no offence twice, but a node's event may count only now. */
  add(event: Read<KeyEvent>): "new" | "repeat" {
    const { message, body } = event;
    const isRepeat = this.#seen.has(message.hash);
    this.#seen.add(message.hash);
    const before = this.record(body.key);
    const after = this.#lives.judge(body, message.hash);
    if (after === undefined) return isRepeat ? "repeat" : "new";
    const wrong = isRefusal(after) ? after.reason : this.#take(event, before, after);
    if (before !== undefined && !isRefusal(after)) this.#tellUnusedShares(event, before, after);
    if (isRepeat) return "repeat";
    if (wrong !== undefined) {
      this.#tell("AUDIT_KEY_EVENT_ILLEGAL", event, `but the event is invalid: ${wrong}`);
    } else if (body.type === "proposed" && !isKnownScheme(body)) {
      const { algorithm, scheme } = body;
      const what = `with algorithm ${algorithm} and scheme ${scheme}, which this version does not support: the key's signatures are not verified`;
      this.#tell("AUDIT_UNKNOWN_EVENT", event, what);
    } else if (before === after && mayRepeat.has(body.type)) {
      this.#tell("AUDIT_KEY_EVENT_REPEATED", event, "which had already been recorded");
    }
    return "new";
  }

  /** Returns what is wrong though the rules take it. */
  #take(
    event: Read<KeyEvent>,
    before: KeyRecord | undefined,
    after: KeyRecord,
  ): string | undefined {
    const { body } = event;
    this.#updateDealings(after);
    if (before === undefined) return this.#register(after);
    if (isDealing(body) && after !== before) {
      return this.#register(dealt(after, event.message.hash)) ?? this.#inventionOf(before, body);
    }
    this.#remember(event);
    return oddAnswer(before, body);
  }

  /** A requester who obtains the shares and never deals may have wanted only the key. */
  #tellUnusedShares(event: Read<KeyEvent>, before: KeyRecord, after: KeyRecord): void {
    if (before.redeals === after.redeals) return;
    const open = new Set(
      before.redeals.filter(({ end }) => end === undefined).map(({ hash }) => hash),
    );
    for (const { hash, end, released, dealing, wish } of after.redeals) {
      const hasEnded = end !== undefined && open.has(hash);
      if (!hasEnded || dealing === after.dealing.hash) continue;
      if (released.size < baseOf(after, wish).threshold) continue;
      const what = `which ended a redeal after ${[...released].join(", ")} had released their shares to client ${wish.client}`;
      this.#tell("AUDIT_SHARES_RELEASED_UNUSED", event, what);
    }
  }

  #updateDealings(record: KeyRecord): void {
    for (const dealing of dealingsOf(record)) {
      const known = this.#dealings.get(dealing.hash);
      if (known !== undefined) known.dealing = dealing;
    }
  }

  /** Returns what is wrong with a proposal though it has the right shape. */
  #register(record: KeyRecord): string | undefined {
    const { keyId, proposal, dealing, isAuthorised } = record;
    const isKnown = isKnownScheme(proposal);
    const key = isKnown ? keyOf(proposal) : undefined;
    if (isKnown && key === undefined) return "the key's public values are out of range";
    const nothing = {
      activation: undefined,
      acceptedAt: new Map(),
      erasedAt: new Map(),
      zoneKnownAt: new Map(),
    };
    const records = this.#lives;
    this.#dealings.set(dealing.hash, {
      dealing,
      key,
      ...nothing,
      // Made when asked for: a key that is refreshed for years has too many dealings to do so at each event.
      get record() {
        return recordIn(records.get(keyId) ?? record, this.dealing);
      },
    });
    const hadRight = isAuthorised || this.mayUse(proposal.client, proposal.token);
    return hadRight ? undefined : `the client may not use token ${proposal.token}`;
  }

  /** What is wrong with the record of refreshed shares: everybody can compute it. */
  #inventionOf(before: KeyRecord, body: Dealing): string | undefined {
    const refresh = before.refreshes.find(
      ({ hash }) => body.type === "refreshed" && hash === body.refresh,
    );
    const base = this.#dealings.get(before.dealing.hash)?.key;
    const math = schemeOf(body)?.refresh;
    if (refresh?.end !== undefined || !refresh || !base || !math) return undefined;
    const commitments = refresh.wish.dealers.map((party) => bytesOf(refresh.dealt.get(party)));
    try {
      if (followsFrom(body, math.next(base, commitments))) return undefined;
    } catch (error) {
      if (!(error instanceof HsmError)) throw error;
    }
    return "the new public values do not match the dealers' commitments";
  }

  #remember({ message, body }: Read<KeyEvent>): void {
    if (!("proposal" in body)) return;
    const key = this.#dealings.get(body.proposal);
    if (key === undefined) return;
    if (isActivation(body)) {
      key.activation ??= { message, body };
    } else if ("party" in body) {
      const numbers = numbersOf(key, wordOf(body));
      if (numbers?.has(body.party) === false) numbers.set(body.party, body.n);
    }
  }

  #tell(code: FindingCode, { message, body }: Read<KeyEvent>, what: string): void {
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

/** Where it is kept when parties said so. */
function numbersOf(
  { acceptedAt, erasedAt, zoneKnownAt }: AuditedKey,
  word: Word,
): Map<number, number> | undefined {
  if (word === "accepted") return acceptedAt;
  if (word === "erased") return erasedAt;
  return word === "zone-known" ? zoneKnownAt : undefined;
}

/** Decisions and receipts that two may give at once, or one again. */
const mayRepeat: ReadonlySet<KeyEvent["type"]> = new Set<KeyEvent["type"]>([
  "abandoned",
  "destroyed",
  "erased",
  "redeal-ended",
  "redealt-erased",
  "refresh-ended",
  "refreshed-erased",
]);

function isActivation(body: KeyEvent): body is Activation["body"] {
  return ["activated", "redealt-activated", "refreshed-activated"].includes(body.type);
}

function bytesOf(commitments: readonly string[] = []): Uint8Array[] {
  return commitments.map((one) => fromBase64url(one, "commitment"));
}

/** The key as it is for the parties of the dealing that was proposed by this message. */
function dealt(record: KeyRecord, hash: string): KeyRecord {
  const dealing = record.others.find((one) => one.hash === hash);
  return dealing === undefined ? record : recordIn(record, dealing);
}

/** What changes nothing for anybody, and yet no honest node says. */
function oddAnswer(before: KeyRecord, body: KeyEvent): string | undefined {
  if (!("party" in body)) return undefined;
  const dealing: DealingRecord | undefined = dealingsOf(before).find(
    ({ hash }) => hash === body.proposal,
  );
  if (dealing === undefined) return undefined;
  const word = wordOf(body);
  if (word === "accepted") {
    if (dealing.accepted.has(body.party)) return "the node had already answered this dealing";
    const wasReady =
      dealing.kind === "refreshed" || dealing.ready.has(body.party) || dealing.state !== "proposed";
    return wasReady ? undefined : "the node had not announced that it was ready for a share";
  }
  if (word === "rejected" && dealing.rejected.has(body.party)) {
    return "the node had already answered this dealing";
  }
  return undefined;
}

function keyOf(proposal: Proposal): ThresholdKey | undefined {
  try {
    return thresholdKeyOf(proposal);
  } catch (error) {
    if (error instanceof HsmError) return undefined;
    throw error;
  }
}
