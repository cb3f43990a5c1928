/** @module This node's secrets and arithmetic in one attempt at a refresh that is not a joint dealing. */
import { createHash } from "node:crypto";
import { HsmError, PieceError } from "../../errors.js";
import type { IdentityKey } from "../../identity/identity-key.js";
import type { RefreshRecord } from "../../keys/key-record.js";
import type { Refresh } from "../../scheme/index.js";
import type { EncryptedShare } from "../../streams/wire/deals.js";
import type { SignedMessage } from "../../streams/wire/envelope.js";
import type { RecipientKey } from "../../streams/wire/sealing.js";
import { fromBase64url, toBase64url } from "../../util/encoding.js";
import { joinSecrets } from "../../native/secrets.js";
import { shareMessage } from "../../streams/wire/share-message.js";
import { lend, type Admit, type Holding, type NewShare } from "./share.js";

/** A refresh of the dealing `base`, with the arithmetic of its scheme. */
export interface RefreshOf {
  readonly base: Holding;
  readonly math: Refresh;
  readonly refresh: RefreshRecord;
}

export class RefreshParticipant {
  /** The public one-time key, base64url. */
  readonly publicKey: string;
  /** The encrypted sub-shares that this node has received, by dealer. */
  readonly received: Map<number, EncryptedShare> = new Map();
  readonly #load: (base: Holding) => Promise<Uint8Array>;
  readonly #admit: Admit;
  #recipientKey: RecipientKey | undefined;

  constructor(
    recipientKey: RecipientKey,
    load: (base: Holding) => Promise<Uint8Array>,
    admit: Admit,
  ) {
    this.publicKey = recipientKey.publicKey;
    this.#recipientKey = recipientKey;
    this.#load = load;
    this.#admit = admit;
  }

  /** Whether this node has yet to compute its new share. */
  get isReceiving(): boolean {
    return this.#recipientKey !== undefined;
  }

  /** @see dealSubShares */
  deal(of: RefreshOf, node: string, identity: IdentityKey): ReturnType<typeof dealSubShares> {
    return dealSubShares(of, node, identity);
  }

  /** @see addSubShares */
  async combine(of: RefreshOf, next: Holding, isLate: boolean): Promise<NewShare | undefined> {
    const [recipientKey, { received }] = [this.#recipientKey, this];
    if (recipientKey === undefined) return undefined;
    const share = await lend(await this.#load(of.base), (current) =>
      addSubShares(of, next, current, { recipientKey, received, isLate }),
    );
    if (share === undefined) return undefined;
    // A leftover sub-share could be combined with the new share to reveal the old one.
    this.erase();
    return this.#admit(next, share);
  }

  erase(): void {
    this.#recipientKey?.erase();
    this.#recipientKey = undefined;
    this.received.clear();
  }
}

/** Chooses a polynomial, and encrypts a sub-share to each party. Only ciphertexts remain afterwards. */
async function dealSubShares(
  { base, math, refresh }: RefreshOf,
  node: string,
  identity: IdentityKey,
): Promise<{ commitments: string[]; encrypted: Map<number, SignedMessage> }> {
  const { keyId: key, dealing } = base.record;
  const { hash: proposal, request, ready } = refresh;
  const about = { key, epoch: dealing.epoch, client: request.client, proposal, node };
  const contribution = await math.contribute(base.key());
  const encrypted = new Map<number, SignedMessage>();
  const commitments = contribution.commitments.map(toBase64url);
  try {
    for (const [party, sealingKey] of ready) {
      const subShare = contribution.pieceOf(party);
      const tagged = joinSecrets([commitmentTag(commitments), subShare]);
      subShare.fill(0);
      const addressee = { ...about, party, sealingKey, to: dealing.parties[party - 1] ?? "" };
      const encrypting = shareMessage("sub-share", identity, addressee, tagged);
      encrypted.set(party, await encrypting.finally(() => tagged.fill(0)));
    }
  } finally {
    contribution.erase();
  }
  return { commitments, encrypted };
}

/** The dealers' commitments, in the order of the request. */
export function commitmentsOf({ request, dealt }: RefreshRecord): Uint8Array[][] {
  return request.dealers.map((party) =>
    (dealt.get(party) ?? []).map((one) => fromBase64url(one, "commitment")),
  );
}

interface Inbox {
  readonly recipientKey: RecipientKey;
  /** By dealer. A sub-share that belongs to other commitments is removed. */
  readonly received: Map<number, EncryptedShare>;
  /** No further sub-share is awaited. */
  readonly isLate: boolean;
}

/**
 * Computes this node's share of the dealing `entry` from its `current` one. The caller erases both. Undefined while
 * sub-shares are missing.
 * @throws HsmError the reason to reject the dealing; a PieceError names the dealers at fault
 */
async function addSubShares(
  { base, math, refresh }: RefreshOf,
  entry: Holding,
  current: Uint8Array,
  { recipientKey, received, isLate }: Inbox,
): Promise<Uint8Array | undefined> {
  const { dealers } = refresh.request;
  const dealt = dealers.map((party) => refresh.dealt.get(party) ?? []);
  const commitments = commitmentsOf(refresh);
  const opened: (Uint8Array | undefined)[] = [];
  try {
    for (const [i, dealer] of dealers.entries()) {
      opened.push(await openSubShare(recipientKey, received.get(dealer), dealt[i] ?? []));
    }
    const missing = dealers.filter((_, i) => opened[i] === undefined);
    // The matching sub-share may still arrive.
    for (const dealer of missing) received.delete(dealer);
    if (missing.length > 0) {
      if (!isLate) return undefined;
      throw new PieceError(`received no sub-share from ${namesOf(base, missing)}`, { missing });
    }
    const subShares = opened.map((subShare) => subShare ?? new Uint8Array());
    const renewed = await verifiedShare(entry, () => math.renew(base.key(), current, subShares));
    if (renewed !== undefined) return renewed;
    const wrong: number[] = [];
    for (const [i, dealer] of dealers.entries()) {
      const [subShare, own] = [subShares[i] ?? new Uint8Array(), commitments[i] ?? []];
      if (!(await math.isPiece(base.key(), entry.binding.party, own, subShare))) wrong.push(dealer);
    }
    if (wrong.length > 0) {
      throw new PieceError(`received an invalid sub-share from ${namesOf(base, wrong)}`, {
        wrong,
      });
    }
    if ((await verifiedShare(base, () => current)) === undefined) {
      throw new HsmError("ERR_INVALID_KEY_SHARE", "this node's current share is damaged");
    }
    const text =
      "this node's share is intact, but adding the sub-shares does not give a valid share of the new dealing";
    throw new HsmError("ERR_INVALID_MESSAGE", text);
  } finally {
    for (const subShare of opened) subShare?.fill(0);
  }
}

/**
 * Returns the result of `make` if it matches the public record. This one check replaces checking each
 * sub-share.
 */
async function verifiedShare(
  entry: Holding,
  make: () => Uint8Array | Promise<Uint8Array>,
): Promise<Uint8Array | undefined> {
  let share: Uint8Array | undefined;
  try {
    share = await make();
    if (await entry.key().isShareOf(entry.binding.party, share)) return share;
  } catch (error) {
    if (!(error instanceof HsmError)) throw error;
  }
  share?.fill(0);
  return undefined;
}

/**
 * Returns the plaintext sub-share, which the caller erases. It is empty, and so invalid, if decryption fails.
 * Undefined if it belongs to other commitments, because its dealer dealt it before a restart.
 */
async function openSubShare(
  recipientKey: RecipientKey,
  encrypted: EncryptedShare | undefined,
  commitments: readonly string[],
): Promise<Uint8Array | undefined> {
  if (encrypted === undefined) return undefined;
  let tagged: Uint8Array;
  try {
    tagged = await recipientKey.open(encrypted);
  } catch (error) {
    if (error instanceof HsmError) return new Uint8Array();
    throw error;
  }
  const tag = commitmentTag(commitments);
  const isMatching = tag.equals(tagged.subarray(0, tag.length));
  const subShare = isMatching ? joinSecrets([tagged.subarray(tag.length)]) : undefined;
  tagged.fill(0);
  return subShare;
}

/** The prefix that binds a sub-share to its dealer's commitments. */
function commitmentTag(commitments: readonly string[]): Buffer {
  return createHash("sha256").update(commitments.join()).digest();
}

function namesOf({ record }: Holding, parties: readonly number[]): string {
  return parties.map((party) => record.dealing.parties[party - 1]).join(", ");
}
