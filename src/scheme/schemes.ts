/** @module The registry of schemes, by the names in a key's proposal. Add new schemes here. */
import { HsmError } from "../errors.js";
import { isValidThreshold, majorityOf } from "../util/threshold.js";
import { frost } from "./frost/frost.js";
import type { PublicRecord, Scheme, SchemeName, ThresholdKey } from "./scheme.js";
import { frostJoint } from "./frost/joint.js";
import { ecdsaCurves } from "./ecdsa/curves.js";
import { prssJointOn } from "./ecdsa/joint.js";
import { prssOn } from "./ecdsa/prss.js";
import { rsaJoint } from "./rsa/joint.js";
import { shoup } from "./rsa/shoup.js";
import { shoupIntegers } from "./rsa/shoup-integers.js";
import type { KeyAlgorithm } from "./types.js";
import type { JointScheme } from "./joint.js";

const schemes = new Map<string, Scheme>(
  [shoup, shoupIntegers, frost, ...ecdsaCurves.map(prssOn)].map((scheme) => [
    textOf(scheme),
    scheme,
  ]),
);

/** Undefined for a scheme of a later version. */
export function schemeOf(name: SchemeName): Scheme | undefined {
  return schemes.get(textOf(name));
}

const jointSchemes = new Map<string, JointScheme>([
  [textOf(shoup), rsaJoint],
  [textOf(shoupIntegers), rsaJoint],
  [textOf(frost), frostJoint],
  ...ecdsaCurves.map((curve) => [textOf(prssOn(curve)), prssJointOn(curve)] as const),
]);

/** Undefined if the scheme's keys always need a dealer. */
export function jointSchemeOf(name: SchemeName): JointScheme | undefined {
  return jointSchemes.get(textOf(name));
}

/** Registers the joint dealings of a scheme in the current thread only. */
export function addJointScheme(name: SchemeName, joint: JointScheme): void {
  jointSchemes.set(textOf(name), joint);
}

/** The scheme for new keys of each algorithm. */
const newKeys: Readonly<Record<KeyAlgorithm, string>> = {
  rsa: "shoup",
  ed25519: "frost",
  p256: "prss",
  p384: "prss",
};

/** The scheme for a new key. Undefined if this version cannot generate the algorithm. */
export function schemeOfNew(algorithm: KeyAlgorithm): Scheme | undefined {
  return schemeOf({ algorithm, scheme: newKeys[algorithm] });
}

/** The threshold after a redeal that names none: the present one if it is valid for the new nodes, or else a majority. */
export function usualThreshold(scheme: Scheme | undefined, present: number, nodes: number): number {
  if (isValidThreshold(present, nodes)) return present;
  return scheme?.thresholdFor?.(majorityOf(nodes)) ?? majorityOf(nodes);
}

/** Registers a scheme in the current thread only. */
export function addScheme(scheme: Scheme): void {
  schemes.set(textOf(scheme), scheme);
}

/**
 * Opens a public record and checks its ranges.
 * @throws HsmError `ERR_UNSUPPORTED_MECHANISM` for a scheme of a later version, `ERR_INVALID_MESSAGE` for an
 * invalid record
 */
export function openKey(record: PublicRecord): ThresholdKey {
  const scheme = schemeOf(record);
  if (scheme !== undefined) return scheme.open(record);
  const text = `this version does not support ${record.algorithm} keys of scheme ${record.scheme}`;
  throw new HsmError("ERR_UNSUPPORTED_MECHANISM", text);
}

function textOf({ algorithm, scheme }: SchemeName): string {
  return `${algorithm} ${scheme}`;
}
