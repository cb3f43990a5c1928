/** @module A key's usage policy, as stated in its proposal. Nodes enforce it, and auditors check that they did. */
import { createHash } from "node:crypto";
import { absolute } from "../dns/names.js";
import { rrsetFault, type ZoneRules } from "../dns/signed-data.js";
import { fromHex } from "../base/util/encoding.js";
import type { PartyScheme } from "../scheme/index.js";
import { usualMaxInputs } from "../streams/wire/fields.js";
import type { Proposal } from "../streams/wire/key-event.js";
import type { SignRequest } from "../streams/wire/requests.js";
import { partySchemeOf } from "../scheme/party-schemes.js";
import { requestedDealing } from "./dealing.js";
import { needsGuard } from "./guard-record.js";
import type { KeyRecord } from "./key-record.js";

/**
 * Why a policy is inconsistent, or undefined if it is valid.
 *
 * - Ciphertexts are blinded, so a key that decrypts can be made to sign anything.
 * - A checkpoint is trustworthy only if its key signs no data that a client chooses.
 * - A digest does not reveal its zone, so the field `zone` works only with Ed25519. Other keys need `limits`.
 */
export function policyFault(encodings: readonly string[], zone?: string): string | undefined {
  if (zone !== undefined) {
    if (encodings.join() !== "eddsa") {
      return "only an ed25519 key can be restricted to a zone, because with other algorithms the nodes see only digests";
    }
    if (absolute(zone, ".") !== zone) return `expected a zone like example.com., got ${zone}`;
  }
  if (encodings.length === 1) return undefined;
  if (encodings.includes("checkpoint")) {
    return "a checkpoint key may sign nothing else: allow only checkpoint";
  }
  if (encodings.includes("decrypt") && !encodings.includes("raw")) {
    return "a key that decrypts can be made to sign anything: allow only decrypt, or also allow raw";
  }
  return undefined;
}

/**
 * Why the key's policy forbids this request, or undefined if it allows it. The caller checks that the key is
 * active and that the client may use its token.
 */
export function policyViolation(
  request: Pick<
    SignRequest,
    "kind" | "client" | "dealing" | "algorithm" | "scheme" | "encoding" | "hash" | "inputs"
  >,
  { proposal, dealing }: Pick<KeyRecord, "proposal" | "dealing">,
): string | undefined {
  const { kind, client, algorithm, scheme, encoding, hash, inputs } = request;
  if (request.dealing !== requestedDealing(dealing)) {
    return "the request does not name the dealing that has this epoch";
  }
  if (algorithm !== proposal.algorithm || scheme !== proposal.scheme) {
    return `the key has algorithm ${proposal.algorithm} and scheme ${proposal.scheme}, not ${algorithm} and ${scheme}`;
  }
  if (kind === "test") {
    // Before activation a key signs only the test digest, which has no other meaning.
    const test = testOf(proposal);
    const isTest =
      client === proposal.client &&
      encoding === test.encoding &&
      hash === test.hash &&
      inputs.length === 1 &&
      inputs[0] === testDigest(dealing.hash);
    return isTest ? undefined : "a test signs the proposal's test digest only";
  }
  if (proposal.clients?.includes(client) === false) return `the key does not sign for ${client}`;
  if (!proposal.encodings.includes(encoding)) {
    return encoding === "decrypt"
      ? "the key does not decrypt"
      : `the key does not sign ${encoding}`;
  }
  if (hash !== undefined && !proposal.hashes.includes(hash)) return `the key does not sign ${hash}`;
  // ECDSA requests need not name their hash, but only SHA-1 has digests of this length.
  const isSha1 = encoding === "ecdsa" && inputs.some((input) => input.length === 2 * 20);
  if (isSha1 && !proposal.hashes.includes("sha1")) return "the key does not sign sha1";
  const most = Math.min(proposal.maxInputs, encoding === "ecdsa" ? Infinity : usualMaxInputs);
  return inputs.length > most ? `expected at most ${most} inputs, got ${inputs.length}` : undefined;
}

/** Like `policyViolation`, for the zone restriction. It is separate because earlier releases do not enforce it. */
export function zoneViolation(
  { kind, inputs }: Pick<SignRequest, "kind" | "inputs">,
  proposal: Pick<Proposal, "zone">,
  rules?: ZoneRules,
): string | undefined {
  if (proposal.zone === undefined || kind === "test") return undefined;
  for (const input of inputs) {
    const fault = zoneFault(fromHex(input, "input"), proposal, rules);
    if (fault !== undefined) return fault;
  }
  return undefined;
}

/** Like `zoneViolation`, for one message. */
export function zoneFault(
  message: Uint8Array,
  { zone }: Pick<Proposal, "zone">,
  rules?: ZoneRules,
): string | undefined {
  const fault = zone === undefined ? undefined : rrsetFault(message, zone, rules);
  return fault && `the key signs only RRsets of ${zone}, and this is ${fault}`;
}

/** Whether the nodes sign a digest with this key only if they also get its preimage. */
export function needsPreimage(record: KeyRecord): boolean {
  const { algorithm, limits } = record.proposal;
  return algorithm !== "ed25519" && (limits !== undefined || needsGuard(record));
}

/** The encoding and hash with which the key's scheme signs the test digest. */
export function testOf(proposal: Proposal): PartyScheme["test"] {
  return partySchemeOf(proposal)?.test ?? { encoding: "" };
}

/** SHA-256 of `"thsm/v1 test" ‖ 0 ‖ proposal hash`, lower-case hex: what a test request signs. */
export function testDigest(proposalHash: string): string {
  return createHash("sha256").update(`thsm/v1 test\0${proposalHash}`).digest("hex");
}
