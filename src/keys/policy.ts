/** @module What a key may be used for, as its proposal says: nodes refuse by it, and auditors judge nodes by it. */
import { createHash } from "node:crypto";
import { absolute } from "../dns/names.js";
import { recordSetFault, type ZoneRules } from "../dns/signed-data.js";
import { fromHex } from "../util/encoding.js";
import { schemeOf, type Scheme } from "../scheme/index.js";
import type { Proposal } from "../streams/key-event.js";
import type { SignRequest } from "../streams/requests.js";
import { requestedDealing } from "./dealing.js";
import type { KeyRecord } from "./key-life.js";

/**
 * Why a policy does not say what it allows; undefined for one that does. Ciphertexts are blinded, so a key
 * that decrypts makes the signature of anything for whoever asks: a restriction on what it signs beside that
 * would be a lie. A checkpoint is worth something because its key signs nothing that anybody asks for. Of a digest nobody
 * can see which zone it is of.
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
 * Why the key does not sign this for whoever asks; undefined when it does. Whether it is active, and whether the client
 * may use its token, are other questions.
 */
export function policyObstacle(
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
    // The one thing that a key signs before it is active: a digest that means nothing else.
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
  // Nobody else has digests of that length, and a key that signs no SHA-1 shall not do so unnamed.
  const isSha1 = encoding === "ecdsa" && inputs.some((input) => input.length === 2 * 20);
  if (isSha1 && !proposal.hashes.includes("sha1")) return "the key does not sign sha1";
  return inputs.length > proposal.maxInputs
    ? `expected at most ${proposal.maxInputs} inputs, got ${inputs.length}`
    : undefined;
}

/** `policyObstacle` of the key's zone, if it has one. Nodes of earlier releases do not know it, and cannot be judged by it. */
export function zoneObstacle(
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

/** The same of one message. */
export function zoneFault(
  message: Uint8Array,
  { zone }: Pick<Proposal, "zone">,
  rules?: ZoneRules,
): string | undefined {
  const fault = zone === undefined ? undefined : recordSetFault(message, zone, rules);
  return fault && `the key signs only RRsets of ${zone}, and this is ${fault}`;
}

/** How the test digest is signed: as the key's scheme has it. */
export function testOf(proposal: Proposal): Scheme["test"] {
  return schemeOf(proposal)?.test ?? { encoding: "" };
}

/** SHA-256 of `"thsm/v1 test" ‖ 0 ‖ proposal hash`, lower-case hex: what a test request signs. */
export function testDigest(proposalHash: string): string {
  return createHash("sha256").update(`thsm/v1 test\0${proposalHash}`).digest("hex");
}
