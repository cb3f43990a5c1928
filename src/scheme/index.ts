/**
 * @module The public interface of the threshold schemes: hardened RSA (Shoup, "Practical Threshold
 * Signatures", EUROCRYPT 2000), Ed25519 (FROST, RFC 9591) and ECDSA over P-256 and P-384. They use no network, store no
 * files and write no log.
 */
export { blind } from "./rsa/blind.js";
export { combine, combineAll, verifySignature } from "./rsa/combine.js";
export { dealKey, type DealtKey } from "./rsa/dealer.js";
export { hashLengths, parseDigestInfo } from "./rsa/digest-info.js";
export { verifyDigest } from "./ecdsa/verify.js";
export { decodeOaep, decodeType2, encodeOaep, encodeType2, type OaepOptions } from "./rsa/eme.js";
export { encodeMessage, pssSaltOf, type EncodingInput } from "./rsa/emsa.js";
export { requireDealable, type DealableOptions } from "./rsa/foreign-key.js";
export { groupKeyBytes, isModulusSize, parseGroupKey } from "./rsa/group-key.js";
export { isValidThreshold } from "../base/util/threshold.js";
export { dealOverIntegers } from "./rsa/integer-dealer.js";
export { parseKeyShare, serializeKeyShare, verifyKeyShare } from "./rsa/key-share.js";
export { arithmeticFor } from "./math/modexp.js";
export { generateSafePrime } from "./rsa/primes.js";
export { verifyShareProof } from "./rsa/proof.js";
export { findQuorum, maxQuorumsTried } from "./rsa/quorum.js";
export { subsets } from "./math/subsets.js";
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
  PartyKey,
  PartyScheme,
  PartyShare,
  PublicRecord,
  Refresh,
  Round,
  RoundOpening,
  Scheme,
  SchemeName,
  Signer,
  SignerOptions,
  SigningInput,
  ThresholdKey,
} from "./scheme.js";
export { addScheme, openKey, schemeOf, schemeOfNew } from "./schemes.js";
export { joinSecret, partLength, shareSecret } from "./math/secret-sharing.js";
export { parseSignatureShare } from "./rsa/share.js";
export { ShoupKey } from "./rsa/shoup.js";
export { rsaKeyOf } from "./rsa/party.js";
export { privateKeyBytes, shoupIntegers } from "./rsa/shoup-integers.js";
export { ShareSigner } from "./rsa/signer.js";
export { verifyGroupKey } from "./rsa/verify-group.js";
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
  type SignatureShare,
} from "./types.js";
