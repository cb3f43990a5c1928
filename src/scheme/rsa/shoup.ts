/** @module Shoup's RSA signatures behind the `Scheme` interface: `party.ts`, with dealing and combining. */
import { bytesToNumber, concatBytes, numberToBytes } from "../math/bytes.js";
import { requireShare } from "../joint-plan.js";
import { combineAll, verifySignature } from "./combine.js";
import { dealKey, type DealtKey } from "./dealer.js";
import { parseKeyShare, serializeKeyShare } from "./key-share.js";
import { generateSafePrime } from "./primes.js";
import { findQuorum, type QuorumResult } from "./quorum.js";
import { recoverPrimes } from "./recover.js";
import type { Dealt, Refresh, Scheme, ThresholdKey } from "../scheme.js";
import { parseSignatureShare } from "./share.js";
import { provesByOthers } from "./sharing.js";
import type { SignatureShare } from "../types.js";
import { shoupParty, groupIn, recordOf, rsaKeyOf, ShoupPartyKey } from "./party.js";

/** The RSA schemes recover and deal synchronously. */
export interface RsaScheme extends Scheme {
  recover(key: ThresholdKey, secrets: readonly Uint8Array[]): Uint8Array;
  deal(whole: Uint8Array, parties: number, threshold: number): Dealt;
  readonly refresh: Refresh;
}

export const shoup: RsaScheme = {
  ...shoupParty(),
  open: (record) => new ShoupKey(groupIn(record)),
  async prepare(size, onPart) {
    const find = async (bits: number): Promise<bigint> => {
      const prime = await generateSafePrime(bits);
      onPart();
      return prime;
    };
    const [p, q] = await Promise.all([find(Math.ceil(size / 2)), find(Math.floor(size / 2))]);
    return (parties, threshold) => asDealt(dealKey({ p, q, parties, threshold }));
  },
  recover(key, secrets) {
    const group = rsaKeyOf(key);
    const shares = secrets.map((secret) => parseKeyShare(secret, group));
    try {
      const { p, q } = recoverPrimes(group, shares);
      const length = Math.ceil(group.modulusLength / 2);
      return concatBytes([numberToBytes(p, length), numberToBytes(q, length)]);
    } finally {
      for (const share of shares) share.erase();
    }
  },
  recoverFromBackups: (key, backups) => recoverFromShares(shoup, key, backups),
  deal: (whole, parties, threshold) => asDealt(dealKey({ ...primesOf(whole), parties, threshold })),
  primesOf,
};

/** `whole`: both primes, each in half of the bytes. */
function primesOf(whole: Uint8Array): { p: bigint; q: bigint } {
  const half = whole.length / 2;
  return { p: bytesToNumber(whole.subarray(0, half)), q: bytesToNumber(whole.subarray(half)) };
}

/** Adapts a dealt RSA key to the scheme-independent interface. */
export function asDealt({ group, shares }: DealtKey): Dealt {
  return {
    record: recordOf(group),
    secretOf(party) {
      const share = shares[party - 1];
      if (share === undefined) throw new RangeError(`no party ${party}`);
      return serializeKeyShare(share, group);
    },
  };
}

export class ShoupKey extends ShoupPartyKey implements ThresholdKey {
  readonly provesByOthers: boolean = provesByOthers(this.group);

  verify(message: Uint8Array, signature: Uint8Array): boolean {
    return verifySignature(this.group, message, signature);
  }

  parseShare(party: number, bytes: Uint8Array): SignatureShare {
    return parseSignatureShare(this.group, party, bytes);
  }

  combineAll(
    messages: readonly Uint8Array[],
    shares: readonly (readonly SignatureShare[])[],
  ): (Uint8Array | undefined)[] {
    return combineAll(this.group, messages, shares);
  }

  judge(message: Uint8Array, shares: readonly SignatureShare[]): QuorumResult | undefined {
    return findQuorum(this.group, message, shares);
  }
}

/** An RSA backup holds the whole share. */
export async function recoverFromShares(
  scheme: RsaScheme,
  key: ThresholdKey,
  backups: ReadonlyMap<number, Uint8Array>,
): Promise<Uint8Array> {
  const quorum = [...backups].slice(0, key.threshold);
  return scheme.recover(
    key,
    await Promise.all(quorum.map(([party, one]) => requireShare(key, party, one))),
  );
}
