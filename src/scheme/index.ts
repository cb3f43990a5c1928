/**
 * @module What other folders may use of the schemes: RSA signatures by k of n parties (Shoup, "Practical Threshold
 * Signatures", EUROCRYPT 2000), hardened, and Ed25519 signatures (FROST, RFC 9591). Pure: no I/O, no clock, no log;
 * randomness is a parameter.
 */
export { blind, type Blinded } from "./blind.js";
export { combine, combineAll, verifySignature } from "./combine.js";
export { dealKey, type DealOptions, type DealtKey } from "./dealer.js";
export { hashLengths, parseDigestInfo } from "./digest-info.js";
export { verifyDigest } from "./ecdsa.js";
export { decodeOaep, decodeType2, encodeOaep, encodeType2, type OaepOptions } from "./eme.js";
export { encodeMessage, pssSaltOf, type EncodingInput } from "./emsa.js";
export { requireDealable, type DealableOptions } from "./foreign-key.js";
export { groupKeyBytes, isModulusSize, parseGroupKey } from "./group-key.js";
export { isValidThreshold, maxParties } from "../threshold.js";
export { dealOverIntegers } from "./integer-dealer.js";
export { type KeyShare, parseKeyShare, serializeKeyShare, verifyKeyShare } from "./key-share.js";
export { arithmeticFor, selfCheck } from "./modexp.js";
export { generateSafePrime } from "./primes.js";
export { verifyShareProof } from "./proof.js";
export { findQuorum, maxQuorumsTried, subsets, type QuorumResult } from "./quorum.js";
export {
  QuorumTracker,
  type Accusation,
  type Combined,
  type PartyAnswer,
} from "./quorum-tracker.js";
export type {
  Attempt,
  Contribution,
  Dealt,
  Judgement,
  PartyShare,
  PublicRecord,
  Refresh,
  Round,
  RoundOpening,
  Scheme,
  SchemeName,
  Signer,
  SigningInput,
  ThresholdKey,
} from "./scheme.js";
export { addScheme, openKey, schemeOf, schemeOfNew } from "./schemes.js";
export { joinSecret, partLength, shareSecret } from "./secret-sharing.js";
export { messageRepresentative, parseSignatureShare } from "./share.js";
export { rsaKeyOf, ShoupKey } from "./shoup.js";
export { privateKeyBytes, shoupIntegers } from "./shoup-integers.js";
export { ShareSigner } from "./signer.js";
export { verifyGroupKey } from "./verify-group.js";
export {
  type Encoding,
  encodings,
  encodingsOf,
  type GroupKey,
  type GroupKeyBytes,
  type Hash,
  hashes,
  type KeyAlgorithm,
  keyAlgorithms,
  maxModulusBits,
  minModulusBits,
  modulusSizes,
  type ProofContext,
  type RandomSource,
  type RsaPrivateKey,
  type RsaPublicKey,
  type Sharing,
  type SignatureShare,
} from "./types.js";
