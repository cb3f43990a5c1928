/**
 * @module This node's secrets and arithmetic in one attempt at a joint dealing. They exist only in memory. Each step
 * first verifies what the other participants have published.
 */
import { isDeepStrictEqual } from "node:util";
import { HsmError } from "../../base/errors.js";
import type { IdentityKey } from "../../identity/identity-key.js";
import { followsFrom } from "../../keys/group-key.js";
import type { Announcement, JointRound } from "../../keys/joint-round.js";
import type { JointRecord } from "../../keys/key-record.js";
import type { Contribution } from "../../scheme/index.js";
import type { JointContribution } from "../../scheme/joint.js";
import type { EncryptedShare } from "../../streams/wire/deals.js";
import type { SignedMessage } from "../../streams/wire/envelope.js";
import type { JointDealt, JointReady } from "../../streams/wire/joint.js";
import { createRecipientKey, type RecipientKey } from "../../streams/wire/sealing.js";
import { toBase64url } from "../../base/util/encoding.js";
import { readEncryptedShare, shareMessage } from "../../streams/wire/share-message.js";
import { joinSecrets } from "../../base/native/secrets.js";
import { lend, requireShareOf, type Admit, type Holding, type NewShare } from "./share.js";

/** Other participants have sent something invalid, or nothing. */
export class ParticipantError extends HsmError {
  readonly blames: readonly string[];

  constructor(what: string, blames: readonly string[]) {
    super("ERR_ROUND_FAILED", `received ${what} from ${blames.join(", ")}`);
    this.blames = blames;
  }
}

export interface ParticipantOptions {
  readonly node: string;
  readonly identity: IdentityKey;
  readonly round: JointRound;
  /** Loads this node's share of the base, which the caller erases. */
  readonly loadBase: () => Promise<Uint8Array>;
  readonly admit: Admit;
}

type Dealt = Pick<JointDealt, "view" | "commitments" | "proof">;

/** An encrypted message holds the length of the sub-share, the sub-share, and the subset keys. */
const lengthBytes = 2;

export class JointParticipant {
  /** What this node has encrypted to other receivers, by name. Only they can open it. */
  readonly outgoing: Map<string, SignedMessage> = new Map();
  readonly #options: ParticipantOptions;
  /** The encrypted sub-shares that have arrived, by sender. */
  readonly #incoming = new Map<string, EncryptedShare>();
  #recipientKey: RecipientKey | undefined;
  #announced: Announcement | undefined;
  #subsetKeys: Contribution | undefined;
  #polynomial: JointContribution | undefined;
  #dealt: Dealt | undefined;
  #view: string | undefined;

  constructor(options: ParticipantOptions) {
    this.#options = options;
  }

  get hasDealt(): boolean {
    return this.#view !== undefined;
  }

  /** Whether this node has yet to compute its new share. */
  get isReceiving(): boolean {
    return this.#recipientKey !== undefined;
  }

  /** For a receiver: returns the fields of its `joint-ready`. */
  async announce(): Promise<Announcement & Pick<JointReady, "proof">> {
    const { node, round } = this.#options;
    const { scheme, plan, provers } = round;
    const { base } = plan;
    this.#recipientKey = await createRecipientKey();
    this.#subsetKeys = scheme.lead(plan, round.party(node));
    const subsetKeys = this.#subsetKeys.commitments.map(toBase64url);
    const announced = { sealingKey: this.#recipientKey.publicKey, subsetKeys };
    this.#announced = announced;
    if (base === undefined) {
      this.#polynomial = await scheme.contribute(plan, round.party(node));
      const commitments = this.#polynomial.commitments.map(toBase64url);
      this.#announced = { ...announced, commitmentHash: round.commitmentHash(node, commitments) };
      return this.#announced;
    }
    if (!provers.includes(node)) return announced;
    const context = round.readyContext(node, announced);
    const proof = await this.#withBase((share) => scheme.proveShare(base, share, context));
    return { ...announced, proof: toBase64url(proof) };
  }

  /**
   * Once all receivers are ready: encrypts this node's sub-shares and subset keys, and forgets them. For a dealer, returns
   * the fields of its `joint-dealt`.
   * @throws HsmError the reason to end the attempt
   */
  async deal(joint: JointRecord, view: string): Promise<Dealt | undefined> {
    const { node, round } = this.#options;
    requireOwn(this.#announced, joint.ready.get(node)?.event);
    complain("an invalid announcement", round.wronglyReady(joint));
    try {
      if (joint.dealers.includes(node)) {
        this.#polynomial ??= await this.#withBase((share) =>
          round.scheme.contribute(round.plan, round.baseParty(node), share),
        );
        const dealt = { view, commitments: this.#polynomial.commitments.map(toBase64url) };
        const proof = this.#polynomial.prove(round.dealtContext(node, dealt));
        this.#dealt = { ...dealt, proof: toBase64url(proof) };
      }
      if (listSenders(joint).includes(node)) {
        for (const { event } of joint.ready.values()) await this.#encryptTo(joint, view, event);
      }
    } finally {
      this.#eraseDrawn();
    }
    this.#view = view;
    return this.#dealt;
  }

  async #encryptTo({ request }: JointRecord, view: string, ready: JointReady): Promise<void> {
    const { node, identity, round } = this.#options;
    const { node: to, sealingKey } = ready;
    const party = round.party(to);
    const subShare = this.#polynomial?.pieceOf(party) ?? new Uint8Array();
    const subsetKeys = this.#subsetKeys?.pieceOf(party) ?? new Uint8Array();
    const plain = joinSecrets([new Uint8Array(lengthBytes), subShare, subsetKeys]);
    new DataView(plain.buffer).setUint16(0, subShare.length);
    // The new epoch is not known yet. The view identifies the dealing.
    const about = { key: request.key, epoch: 0, client: request.client, proposal: view };
    try {
      const addressee = { ...about, node, party, sealingKey, to };
      const message = await shareMessage("sub-share", identity, addressee, plain);
      if (to === node) this.#incoming.set(node, readEncryptedShare("sub-share", message));
      else this.outgoing.set(to, message);
    } finally {
      for (const secret of [subShare, subsetKeys, plain]) secret.fill(0);
    }
  }

  /** A sub-share may arrive before this node knows the view, so only its one-time key identifies the attempt. */
  awaits({ node, sealingKey }: EncryptedShare): boolean {
    return this.#recipientKey?.publicKey === sealingKey && !this.#incoming.has(node);
  }

  /** The sender's signature has been verified. */
  receive(encrypted: EncryptedShare): void {
    if (this.awaits(encrypted)) this.#incoming.set(encrypted.node, encrypted);
  }

  /** The participants whose encrypted messages have not arrived. */
  missing(joint: JointRecord): string[] {
    return listSenders(joint).filter((node) => !this.#incoming.has(node));
  }

  /**
   * Computes this node's share of the recorded dealing, and erases everything else.
   * @throws HsmError the reason to end the attempt
   */
  async combine(joint: JointRecord, next: Holding): Promise<NewShare> {
    const { node, round, admit } = this.#options;
    const recorded = next.record.dealing.proposal;
    const pieces = { dealt: new Map<number, Uint8Array>(), led: new Map<number, Uint8Array>() };
    const opened: Uint8Array[] = [];
    try {
      requireOwn(this.#dealt, joint.dealt.get(node)?.event);
      complain("invalid commitments", round.wronglyDealt(joint));
      if (!followsFrom(recorded, round.next(joint))) {
        const text = "the new dealing does not match the dealers' commitments";
        throw new HsmError("ERR_INVALID_MESSAGE", text);
      }
      complain("no sub-share", this.missing(joint));
      for (const sender of listSenders(joint)) {
        const plain = await this.#open(sender);
        opened.push(plain);
        const end = lengthBytes + 256 * (plain[0] ?? 0) + (plain[1] ?? 0);
        if (joint.dealt.has(sender)) {
          pieces.dealt.set(round.baseParty(sender), plain.subarray(lengthBytes, end));
        }
        if (joint.ready.has(sender)) pieces.led.set(round.party(sender), plain.subarray(end));
      }
      const add = (share?: Uint8Array) =>
        round.scheme.combine(
          round.plan,
          round.party(node),
          round.commitments(joint),
          pieces,
          share,
        );
      const result = await (joint.purpose === "refresh" ? this.#withBase(add) : add());
      if (result instanceof Uint8Array) return admit(next, await requireShareOf(next, result));
      const isWrong = (one: string): boolean =>
        result.dealers.includes(round.baseParty(one)) || result.leaders.includes(round.party(one));
      throw new ParticipantError("an invalid sub-share", listSenders(joint).filter(isWrong));
    } finally {
      for (const plain of opened) plain.fill(0);
      // A leftover sub-share could be combined with the new share to reveal the old one.
      this.erase();
    }
  }

  async #open(sender: string): Promise<Uint8Array> {
    const encrypted = this.#incoming.get(sender);
    const isMeant = encrypted !== undefined && encrypted.proposal === this.#view;
    const plain = isMeant
      ? await this.#recipientKey?.open(encrypted).catch(() => undefined)
      : undefined;
    if (plain === undefined) throw new ParticipantError("an invalid sub-share", [sender]);
    return plain;
  }

  /** Discards all secrets. `outgoing` stays. */
  erase(): void {
    this.#eraseDrawn();
    this.#recipientKey?.erase();
    this.#recipientKey = undefined;
    this.#incoming.clear();
  }

  #eraseDrawn(): void {
    this.#polynomial?.erase();
    this.#subsetKeys?.erase();
    this.#polynomial = undefined;
    this.#subsetKeys = undefined;
  }

  async #withBase<T>(use: (share: Uint8Array) => Promise<T>): Promise<T> {
    return await lend(await this.#options.loadBase(), use);
  }
}

/** The dealers, and the receivers that lead subset keys. */
function listSenders({ dealers, ready }: JointRecord): string[] {
  const leaders = [...ready].filter(([, { event }]) => event.subsetKeys.length > 0);
  return [...new Set([...dealers, ...leaders.map(([node]) => node)])];
}

function complain(what: string, nodes: readonly string[]): void {
  if (nodes.length > 0) throw new ParticipantError(what, nodes);
}

/** The event in this node's name may come from an earlier run, or from a copy of its identity key. */
function requireOwn(fields: object = {}, recorded: object = {}): void {
  const isRecorded = ([name, value]: [string, unknown]): boolean =>
    isDeepStrictEqual(Reflect.get(recorded, name), value);
  if (Object.entries(fields).every(isRecorded)) return;
  throw new HsmError("ERR_CONFLICT", "another process has taken part with this node's identity");
}
