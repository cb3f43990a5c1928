/** @module All parties of a P-256 key in one process: their words go round at once. */
import { createHash, createPublicKey, randomBytes, verify } from "node:crypto";
import {
  combineEcdsa,
  parseEcdsaAnswer,
  type EcdsaAnswer,
} from "../../src/scheme/ecdsa/answers.js";
import { dealEcdsaKey, type DealtEcdsaKey } from "../../src/scheme/ecdsa/dealer.js";
import { parseEcdsaShare, type EcdsaShare } from "../../src/scheme/ecdsa/share.js";
import { EcdsaSigner } from "../../src/scheme/ecdsa/signer.js";
import type { Attempt } from "../../src/scheme/scheme.js";
import { messageOfDigest, p256 } from "../../src/scheme/ecdsa/curves.js";

export const digestOf = (text: string, hash: string = "sha256"): Uint8Array =>
  createHash(hash).update(text).digest();
export const messageOf = (text: string): Uint8Array => messageOfDigest(p256, digestOf(text));
export const newRequest = (): string => randomBytes(32).toString("hex");

/** What each party says, one word an input. */
export type Words = Map<number, readonly Uint8Array[]>;

export class P256Parties {
  readonly dealt: DealtEcdsaKey;
  readonly shares: readonly EcdsaShare[];
  readonly signers: readonly EcdsaSigner[];

  constructor(
    threshold: number,
    parties: number,
    dealt: DealtEcdsaKey = dealEcdsaKey(p256, { threshold, parties }),
    roundTags: boolean = true,
  ) {
    this.dealt = dealt;
    this.shares = dealt.shares.map((bytes) => parseEcdsaShare(bytes, dealt.group));
    this.signers = dealt.shares.map(
      (bytes) => new EcdsaSigner(dealt.group, parseEcdsaShare(bytes, dealt.group), { roundTags }),
    );
  }

  signer(party: number): EcdsaSigner {
    const signer = this.signers[party - 1];
    if (signer === undefined) throw new RangeError(`no party ${party}`);
    return signer;
  }

  /** The first round of all who are asked. */
  words(messages: readonly Uint8Array[], attempt: Attempt): Words {
    return new Map(
      attempt.parties.map((party) => {
        const openings = this.signer(party).open(messages, attempt, 0);
        return [party, openings.map(({ word }) => word)];
      }),
    );
  }

  /** All answers of one party, having heard this. */
  sign(
    party: number,
    messages: readonly Uint8Array[],
    attempt: Attempt,
    heard: Words,
  ): Uint8Array[] {
    return signWith(this.signer(party), messages, attempt, heard);
  }

  /** Both rounds. Each input's answers, in the order of the parties. */
  answers(messages: readonly Uint8Array[], attempt: Attempt): EcdsaAnswer[][] {
    const words = this.words(messages, attempt);
    const given = attempt.parties.map((party) =>
      this.parsed(party, this.sign(party, messages, attempt, words)),
    );
    return messages.map((_, input) => given.flatMap((answers) => answers[input] ?? []));
  }

  parsed(party: number, answers: readonly Uint8Array[]): EcdsaAnswer[] {
    return answers.map((bytes) => parseEcdsaAnswer(this.dealt.group, party, bytes));
  }

  signatures(
    messages: readonly Uint8Array[],
    parties: readonly number[],
  ): (Uint8Array | undefined)[] {
    const answers = this.answers(messages, { request: newRequest(), parties });
    return combineEcdsa(this.dealt.group, messages, answers);
  }

  isSigned(text: string, signature: Uint8Array | undefined): boolean {
    const { bytes } = this.dealt.group;
    return isSignedByP256(
      Buffer.concat([Uint8Array.of(4), bytes.subarray(0, 64)]),
      text,
      signature,
    );
  }
}

/** By OpenSSL, which hashes the text itself. `point`: the public key, uncompressed. */
export function isSignedByP256(
  point: Uint8Array,
  text: string,
  signature: Uint8Array | undefined,
): boolean {
  const [x = "", y = ""] = [1, 33].map((at) =>
    Buffer.from(point.subarray(at, at + 32)).toString("base64url"),
  );
  const key = createPublicKey({ key: { kty: "EC", crv: "P-256", x, y }, format: "jwk" });
  const how = { key, dsaEncoding: "ieee-p1363" } as const;
  return signature !== undefined && verify("sha256", Buffer.from(text), how, signature);
}

export function signWith(
  signer: EcdsaSigner,
  messages: readonly Uint8Array[],
  attempt: Attempt,
  heard: Words,
): Uint8Array[] {
  const rounds = messages.map((_, input) => ({
    secret: new Uint8Array(),
    words: attempt.parties.map((party) => heard.get(party)?.[input] ?? new Uint8Array()),
  }));
  return signer.sign(messages, attempt, rounds, 0);
}
