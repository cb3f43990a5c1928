/**
 * @module Threshold ECDSA behind the `Scheme` interface. It tolerates t compromised parties but
 * needs 2t+1 signers, because multiplying two shared values doubles the degree of the polynomial.
 */
import { HsmError } from "../../base/errors.js";
import { revealSecret } from "../../base/native/secrets.js";
import { bytesToNumber } from "../math/bytes.js";
import { recoverScalar } from "../elliptic/recover.js";
import type { EcdsaCurve } from "./curves.js";
import { verifyMessage } from "./verify.js";
import {
  combineEcdsa,
  combineEcdsaInBackground,
  judgeEcdsa,
  type EcdsaAnswer,
  parseEcdsaAnswer,
} from "./answers.js";
import { dealEcdsaKey, type DealtEcdsaKey } from "./dealer.js";
import { parseEcdsaShare } from "./share.js";
import type { Dealt, Judgement, Scheme, ThresholdKey, PartyKey } from "../scheme.js";
import { prssPartyOn, groupIn, EcdsaPartyKey } from "./party.js";
import { ellipticGroupOf } from "./joint.js";

export function prssOn(curve: EcdsaCurve): Scheme {
  return {
    ...prssPartyOn(curve),
    open: (record) => new EcdsaKey(groupIn(curve, record)),
    prepare(_size, onPart) {
      onPart();
      onPart();
      return Promise.resolve((parties, threshold) =>
        asDealt(dealEcdsaKey(curve, { parties, threshold })),
      );
    },
    /** Returns the private scalar, big-endian. */
    recover(key, secrets) {
      const { group } = requireKey(curve, key);
      const shares = secrets.map((secret) => parseEcdsaShare(secret, group));
      const scalars = shares.map(
        (share) => [share.index, revealSecret(share.secrets.scalar)] as const,
      );
      try {
        return recoverScalar(ellipticGroupOf(curve), group.publicKey, new Map(scalars));
      } finally {
        for (const share of shares) share.erase();
        for (const [, scalar] of scalars) scalar.fill(0);
      }
    },
    recoverFromBackups: (key, backups) =>
      recoverScalar(ellipticGroupOf(curve), requireKey(curve, key).group.publicKey, backups),
    deal(whole, parties, threshold) {
      return asDealt(dealEcdsaKey(curve, { parties, threshold, secret: bytesToNumber(whole) }));
    },
  };
}

function asDealt({ group, shares }: DealtEcdsaKey): Dealt {
  return {
    record: new EcdsaKey(group).record,
    secretOf(party) {
      const share = shares[party - 1];
      if (share === undefined) throw new RangeError(`no party ${party}`);
      // A copy, because the caller erases the result and may call again.
      return Uint8Array.from(share);
    },
  };
}

function requireKey(curve: EcdsaCurve, key: PartyKey): EcdsaPartyKey {
  if (key instanceof EcdsaPartyKey && key.group.curve === curve) return key;
  throw new HsmError(
    "ERR_UNSUPPORTED_MECHANISM",
    `expected a ${curve.name} key, not ${key.algorithm}`,
  );
}

export class EcdsaKey extends EcdsaPartyKey implements ThresholdKey {
  verify(message: Uint8Array, signature: Uint8Array): boolean {
    return verifyMessage(this.group.curve, this.group.publicKey, message, signature);
  }

  parseShare(party: number, bytes: Uint8Array): EcdsaAnswer {
    return parseEcdsaAnswer(this.group, party, bytes);
  }

  combineAll(
    messages: readonly Uint8Array[],
    shares: readonly (readonly EcdsaAnswer[])[],
  ): (Uint8Array | undefined)[] {
    return combineEcdsa(this.group, messages, shares);
  }

  combineInBackground(
    messages: readonly Uint8Array[],
    shares: readonly (readonly EcdsaAnswer[])[],
  ): Promise<(Uint8Array | undefined)[]> {
    return combineEcdsaInBackground(this.group, messages, shares);
  }

  judge(message: Uint8Array, shares: readonly EcdsaAnswer[]): Judgement | undefined {
    return judgeEcdsa(this.group, message, shares);
  }
}
