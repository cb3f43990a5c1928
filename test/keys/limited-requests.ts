/** @module Requests to a key with signing limits: one that they allow, and one for each way to break them. */
import { createHash } from "node:crypto";
import type { Limits } from "../../src/keys/limits.js";
import type { SignRequest } from "../../src/streams/wire/requests.js";
import { toHex } from "../../src/base/util/encoding.js";
import { signedData, type RecordSet } from "./record-sets.js";

export const zone = "example.com.";
export const day = 86_400;

export const dnssecAlgorithms = {
  8: { algorithm: "rsa", encoding: "pkcs1v15", hash: "sha256" },
  10: { algorithm: "rsa", encoding: "pkcs1v15", hash: "sha512" },
  13: { algorithm: "p256", encoding: "ecdsa", hash: "sha256" },
  14: { algorithm: "p384", encoding: "ecdsa", hash: "sha384" },
  15: { algorithm: "ed25519", encoding: "eddsa", hash: undefined },
} as const;
export type Algorithm = keyof typeof dnssecAlgorithms;
type Fields = Pick<
  SignRequest,
  "kind" | "algorithm" | "encoding" | "hash" | "inputs" | "preimages"
>;

export function limitsFor(algorithm: number): Limits {
  return { zone, algorithm, exceptTypes: [59, 60], maxValidity: day };
}

/** The fields that give an RSA proposal these limits. */
export const limitedProposal: object = {
  version: 2,
  requires: ["limits"],
  limits: limitsFor(8),
  encodings: ["pkcs1v15"],
  hashes: ["sha256"],
};

/** RRSIG data that expires `seconds` after `nowMs`. */
export function rrset(
  algorithm: number,
  changes: Partial<RecordSet> = {},
  seconds = 3600,
  nowMs: number = Date.now(),
): Buffer {
  const expiration = (Math.floor(nowMs / 1000) + seconds) >>> 0;
  const records = [Buffer.of(192, 0, 2, 1)];
  return signedData({
    owner: `www.${zone}`,
    signer: zone,
    algorithm,
    expiration,
    records,
    ...changes,
  });
}

export function requestFor(number: Algorithm, ...preimages: Buffer[]): Fields {
  const { hash, ...rest } = { ...dnssecAlgorithms[number], kind: "sign" as const };
  if (hash === undefined) return { ...rest, inputs: preimages.map(toHex) };
  const inputs = preimages.map((one) => createHash(hash).update(one).digest("hex"));
  return { ...rest, hash, inputs, preimages: preimages.map(toHex) };
}

/** Each with a part of the reason for its refusal. The first input is always allowed. */
export function forbiddenRequests(number: Algorithm, nowMs: number): [string, Fields][] {
  const data = (changes: Partial<RecordSet>, seconds?: number): Buffer =>
    rrset(number, changes, seconds, nowMs);
  const good = data({});
  const after = (bad: Buffer): Fields => requestFor(number, good, bad);
  const { preimages, ...digests } = after(data({ type: 59 }));
  const substituted = { ...digests, preimages: [good, good].map(toHex) };
  const all: [string, Fields][] = [
    ["signer name example.net.", after(data({ signer: "example.net." }))],
    ["outside example.com.", after(data({ owner: "example.net." }))],
    [`not an RRset with algorithm ${number}`, after(data({ algorithm: 5 }))],
    ["truncated", after(Buffer.concat([good, Buffer.of(0)]))],
    ["type CDS", after(data({ type: 59 }))],
    ["at most 86400 s", after(data({}, day + 3600))],
    ["not in the future", after(data({}, -3600))],
    ["not in the future", after(data({}, 2 ** 31 + 3600))],
  ];
  if (preimages === undefined) return [...all, ["type CDS", substituted]];
  return [
    ...all,
    ["hash of its preimage", substituted],
    ["without its data", digests],
    ["without its data", { ...digests, kind: "explain" }],
    ["without its data", { ...digests, preimages: [toHex(good)] }],
  ];
}
