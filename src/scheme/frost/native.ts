/** @module Ed25519 in the addon: arithmetic on secrets, both rounds of FROST, and batch verification. */
import { randomBytes } from "node:crypto";
import { HsmError, RoundError } from "../../base/errors.js";
import {
  loadElliptic,
  Status,
  type EllipticAddon,
  type NativeCall,
} from "../../base/native/elliptic.js";
import type { Secret } from "../../base/native/secrets.js";
import type { SecretArithmetic } from "../elliptic/group.js";
import {
  computeWith,
  integerBytes,
  nativeSecrets,
  noOutput,
  requireDone,
} from "../elliptic/native.js";
import { concatBytes } from "../math/bytes.js";
import { challenge, scalarOf, weight, type FrostGroup } from "./attempt.js";
import { basePoint, elementLength, groupOrder } from "./edwards.js";

export interface FrostRequest {
  readonly group: FrostGroup;
  readonly party: number;
  readonly signers: readonly number[];
  readonly messages: readonly Uint8Array[];
  /** For each message, every signer's D_j ‖ E_j. */
  readonly commitments: readonly (readonly Uint8Array[])[];
}

/** `secret` is x_i. `seeds` has 32 random bytes for each nonce: two for each message. */
export interface FrostRounds {
  /** D_i ‖ E_i for each message. */
  commit(secret: Secret, seeds: Uint8Array): Uint8Array;
  /**
   * R ‖ z_i for each message.
   * @throws RoundError for an invalid commitment; HsmError `ERR_INVALID_KEY_SHARE` if the key share is corrupted
   */
  answer(secret: Secret, seeds: Uint8Array, request: FrostRequest): Uint8Array;
}

export interface SignedMessages {
  readonly publicKey: Uint8Array;
  readonly messages: readonly Uint8Array[];
  readonly signatures: readonly Uint8Array[];
}

interface NativeEdwards extends SecretArithmetic, FrostRounds {
  /** True only if every signature is valid. If it is false, verify each one. */
  areAllValid(batch: SignedMessages): boolean;
  areAllValidInBackground(batch: SignedMessages): Promise<boolean>;
}

const curve = "ed25519";
/** Bytes of each signature's random factor in a batch. */
const factorLength = 16;

let chosen: { readonly native: NativeEdwards | undefined } | undefined;

/** Undefined if the addon does not load, or fails its self-test. */
export function nativeEdwards(): NativeEdwards | undefined {
  if (chosen === undefined) {
    const addon = loadElliptic();
    const native = addon && bind(addon);
    chosen = { native: native && passesSelfTest(native) ? native : undefined };
  }
  return chosen.native;
}

/** Verification uses nearly all of the arithmetic. With the private key 1 and the nonce 1, s is 1 + c. */
function passesSelfTest(native: NativeEdwards): boolean {
  const publicKey = basePoint;
  const message = new Uint8Array();
  const accepts = (nonce: bigint): boolean => {
    const response = (nonce + challenge({ publicKey }, basePoint, message)) % groupOrder;
    const signatures = [concatBytes([basePoint, scalarOf(response)])];
    return native.areAllValid({ publicKey, messages: [message], signatures });
  };
  return accepts(1n) && !accepts(2n);
}

function bind(addon: EllipticAddon): NativeEdwards {
  const compute = computeWith(addon, curve);
  return {
    ...nativeSecrets(addon, curve, elementLength, elementLength),
    commit: (secret, seeds) => compute("commit", seeds.length, secret, seeds),
    answer(secret, seeds, { group, party, signers, messages, commitments }) {
      const out = new Uint8Array(seeds.length);
      const request = [
        messageList(messages),
        concatBytes(commitments.flat()),
        Uint8Array.from(signers),
        Uint8Array.of(party),
        scalarOf(weight(signers, party)),
        group.publicKey,
        group.verificationKeys[party - 1] ?? new Uint8Array(),
      ];
      const status = addon.run("answer", curve, out, secret, seeds, ...request);
      if (status > 0) throw invalidCommitment(status);
      if (status === Status.rejected) throw neutralCommitment();
      if (status === Status.faulty) throw corruptedShare();
      requireDone(status);
      return out;
    },
    areAllValid: (batch) => addon.run(...verification(batch)) === Status.done,
    areAllValidInBackground: async (batch) =>
      (await addon.runInBackground(...verification(batch))) === Status.done,
  };
}

function verification({ publicKey, messages, signatures }: SignedMessages): NativeCall {
  const factors = randomBytes(messages.length * factorLength);
  const inputs = [publicKey, messageList(messages), concatBytes(signatures), factors];
  return ["verify", curve, noOutput, ...inputs];
}

function messageList(messages: readonly Uint8Array[]): Uint8Array {
  const lengths = integerBytes(messages.map(({ length }) => length));
  return concatBytes(messages.flatMap((one, i) => [lengths.subarray(4 * i, 4 * i + 4), one]));
}

export function invalidCommitment(party: number): RoundError {
  return new RoundError([party], `party ${party} sent an invalid commitment`);
}

export function neutralCommitment(): RoundError {
  return new RoundError([], "the nonce commitments sum to the identity element");
}

export function corruptedShare(): HsmError {
  const text = "this node's key share no longer matches the key's public record";
  return new HsmError("ERR_INVALID_KEY_SHARE", text);
}
