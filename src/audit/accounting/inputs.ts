/**
 * @module Identifies what a request signs, so that it can be compared with DNS data. Only requests count: the client writes
 * the results, and could omit one. A request counts even if its envelope is invalid, so no outdated roster can hide it.
 */
import { hash } from "node:crypto";
import { rsaHashes } from "../../dns/dnskey.js";
import { curveWith } from "../../dns/ecdsa-curves.js";
import { parseDigestInfo } from "../../scheme/rsa/digest-info.js";
import type { Entry } from "../../streams/access/read.js";
import { readRequests } from "../../streams/wire/open.js";
import type { SignRequest } from "../../streams/wire/requests.js";
import { readIn } from "../history/sources.js";

/** Knot dates an RRSIG's inception this many seconds before the start of its signing run, and BIND one hour. */
export const inceptionOffsets: readonly number[] = [5400, 3600];

/** Undefined if the entry is unreadable. It leaves out key tests, for which the nodes accept only a fixed digest. */
export function requestsIn(entry: Entry): SignRequest[] | undefined {
  return readIn(entry, readRequests)?.flatMap(({ body }) => (body.kind === "test" ? [] : body));
}

/** One id for each input. Only an input whose signature can be an RRSIG has the id of some `idOfSigned`. */
export function idsOf({ encoding, hash: named, inputs }: SignRequest): string[] {
  return inputs.map((input) => {
    const bytes = Buffer.from(input, "hex");
    if (encoding === "eddsa") return hash("sha512", bytes, "base64url");
    const isDigest = encoding === "ecdsa" || (encoding === "pkcs1v15" && named !== undefined);
    const digest = isDigest ? bytes : encoding === "pkcs1v15" && parseDigestInfo(bytes)?.digest;
    if (digest) return Buffer.from(digest).toString("base64url");
    return `${encoding}:${hash("sha256", bytes, "base64url")}`;
  });
}

/** The id of the request for an RRSIG. `signed` is the data of RFC 4034 §3.1.8.1. */
export function idOfSigned(signed: Buffer): string {
  const algorithm = signed[2] ?? 0;
  const name = rsaHashes.get(algorithm) ?? curveWith("dnssec", algorithm)?.hash ?? "sha512";
  return hash(name, signed, "base64url");
}

/** Replaces the validity period in signed data. */
export function setPeriod(signed: Buffer, inception: number, lifetime: number): void {
  signed.writeUInt32BE((inception + lifetime) >>> 0, 8);
  signed.writeUInt32BE(inception >>> 0, 12);
}
