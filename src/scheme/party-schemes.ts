/** @module The registry of what a party needs of each scheme, by the names in a key's proposal. `schemes.ts` has the rest. */
import { HsmError } from "../base/errors.js";
import { isValidThreshold, majorityOf } from "../base/util/threshold.js";
import { ecdsaCurves } from "./ecdsa/curves.js";
import { prssJointOn } from "./ecdsa/joint.js";
import { prssPartyOn } from "./ecdsa/party.js";
import { frostJoint } from "./frost/joint.js";
import { frostParty } from "./frost/party.js";
import type { JointScheme } from "./joint.js";
import { rsaJoint } from "./rsa/joint.js";
import { shoupParty } from "./rsa/party.js";
import type { PartyKey, PartyScheme, PublicRecord, SchemeName } from "./scheme.js";

const builtIn: readonly (readonly [PartyScheme, JointScheme])[] = [
  [shoupParty(), rsaJoint],
  [shoupParty("integers"), rsaJoint],
  [frostParty, frostJoint],
  ...ecdsaCurves.map((curve) => [prssPartyOn(curve), prssJointOn(curve)] as const),
];
const schemes = new Map(builtIn.map(([scheme]) => [textOf(scheme), scheme]));
const jointSchemes = new Map(builtIn.map(([scheme, joint]) => [textOf(scheme), joint]));

/** Undefined for a scheme of a later version. */
export function partySchemeOf(name: SchemeName): PartyScheme | undefined {
  return schemes.get(textOf(name));
}

/** Registers a scheme in the current thread only. */
export function addPartyScheme(scheme: PartyScheme): void {
  schemes.set(textOf(scheme), scheme);
}

/**
 * Opens a public record and checks its ranges.
 * @throws HsmError `ERR_UNSUPPORTED_MECHANISM` for a scheme of a later version, `ERR_INVALID_MESSAGE` for an
 * invalid record
 */
export function openPartyKey(record: PublicRecord): PartyKey {
  return (partySchemeOf(record) ?? refuseScheme(record)).open(record);
}

export function refuseScheme({ algorithm, scheme }: SchemeName): never {
  const text = `this version does not support ${algorithm} keys of scheme ${scheme}`;
  throw new HsmError("ERR_UNSUPPORTED_MECHANISM", text);
}

/** Undefined if the scheme's keys always need a dealer. */
export function jointSchemeOf(name: SchemeName): JointScheme | undefined {
  return jointSchemes.get(textOf(name));
}

/** Registers the joint dealings of a scheme in the current thread only. */
export function addJointScheme(name: SchemeName, joint: JointScheme): void {
  jointSchemes.set(textOf(name), joint);
}

/** The threshold after a redeal that names none: the present one if it is valid for the new nodes, or else a majority. */
export function usualThreshold(
  scheme: PartyScheme | undefined,
  present: number,
  nodes: number,
): number {
  if (isValidThreshold(present, nodes)) return present;
  return scheme?.thresholdFor?.(majorityOf(nodes)) ?? majorityOf(nodes);
}

export function textOf({ algorithm, scheme }: SchemeName): string {
  return `${algorithm} ${scheme}`;
}
