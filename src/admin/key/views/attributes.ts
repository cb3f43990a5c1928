/** @module A key's attributes, as text and as JSON. */
import type { KeyInfo } from "../../../client/index.js";
import { algorithmName } from "../../../dns/names.js";
import { custodianText } from "../../../identity/custodian.js";
import { toHex } from "../../../base/util/encoding.js";
import { oneLine } from "../../../base/util/one-line.js";
import { lengthOf, sshFingerprint } from "../../ceremony/views/format.js";
import { omitUndefined } from "../../../base/util/defined-fields.js";

export function attributeLines(key: KeyInfo): string[] {
  const { exposures: _, guard: _guard, ...attributes } = plain(key);
  const exposures = exposureLines(key).map((line) => ["exposure", line] as const);
  return [...Object.entries(attributes), ...exposures, ...guardLines(key)].map(([name, value]) =>
    oneLine(`${name.padEnd(15)} ${Array.isArray(value) ? value.join(" ") : String(value)}`),
  );
}

function guardLines({ guard }: KeyInfo): (readonly [string, string])[] {
  if (guard === undefined) return [];
  const { zone, key, quorum, approvers, maxValidity, lookAhead, delay } = guard.statement;
  return [
    [
      "guard",
      `${guard.id.slice(0, 12)}: KSK ${key.tag} of ${zone}, ${algorithmName(key.algorithm)}`,
    ],
    [
      "guard times",
      `max-validity ${lengthOf(maxValidity)}, look-ahead ${lengthOf(lookAhead)}, delay ${lengthOf(delay)}`,
    ],
    ["quorum", `${quorum} of ${approvers.length} approvers`],
    ...approvers.map((one) => ["approver", `${one.name} ${sshFingerprint(one.key)}`] as const),
  ];
}

/** The key as `--json` prints it. */
export function plain(key: KeyInfo): Record<string, unknown> {
  const { policy, publicNames, backup, point } = key;
  const older = key.older.map(({ epoch, nodes }) => `${epoch}:${nodes.join(",")}`);
  // A flag that is not set is absent.
  return omitUndefined({
    keyId: key.keyId,
    token: key.token,
    label: key.label,
    id: toHex(key.id),
    algorithm: key.algorithm,
    modulusBits: key.algorithm === "rsa" ? key.modulusBits : undefined,
    threshold: key.threshold,
    mayBeStolen: key.mayBeStolen,
    parties: key.parties,
    epoch: key.epoch,
    dealtAt: key.dealtAt,
    olderShares: older.length === 0 ? undefined : older,
    state: key.state,
    createdAt: key.createdAt,
    encodings: policy.encodings,
    hashes: policy.hashes,
    maxInputs: policy.maxInputs,
    proofs: policy.proofs,
    clients: policy.clients,
    rate: policy.rate && `${policy.rate.signatures}/${policy.rate.perSeconds}`,
    zone: policy.zone,
    dnssecAlgorithm: policy.dnssecAlgorithm,
    types: policy.types,
    exceptTypes: policy.exceptTypes,
    maxValidity: policy.maxValidity,
    publicLabel: publicNames?.label,
    publicId: publicNames?.id && toHex(publicNames.id),
    letGo: key.letGo,
    ends: key.ends,
    isSessionKey: key.owner !== undefined || undefined,
    isUndestroyable: key.isUndestroyable || undefined,
    isImported: key.isImported || undefined,
    isLocked: key.isLocked || undefined,
    guard: key.guard,
    exposures: key.exposures,
    usesResharing: key.usesResharing || undefined,
    requiresRoundTags: key.requiresRoundTags || undefined,
    backup: backup?.hash,
    isRehearsed: key.isRehearsed,
    custodians: backup?.custodians.map(custodianText),
    custodianThreshold: backup?.opening,
    ...(point === undefined
      ? { modulus: toHex(key.modulus), publicExponent: toHex(key.publicExponent) }
      : { point: toHex(point) }),
  });
}

export function exposureLines({ exposures }: Pick<KeyInfo, "exposures">): string[] {
  if (exposures.length === 0) return ["none recorded; verify this with thsm audit key"];
  return exposures.map(({ kind, client, time, isCertain }) =>
    isCertain
      ? `${time} ${kind} by ${client}, which held the whole key`
      : `${time} unfinished ${kind === "redealt" ? "redeal" : "restore"} by ${client}, which may have held the whole key`,
  );
}
