/** @module The progress of a generation or import, and what the operator must know about the new key. */
import { counted } from "../../../base/util/format.js";
import type { KeyInfo, KeygenProgress, DnskeyInfo, ImportedKey } from "../../../client/index.js";
import { roleByFlags } from "../../../dns/dnskey.js";
import { algorithmName } from "../../../dns/names.js";
import { shellQuote } from "../../../health/host/fix-commands.js";
import { generationFault, type KeySettings } from "../../../identity/key-settings.js";
import { namedCurves } from "../../../dns/ecdsa-curves.js";

export function describeKeygen({ step, done, total }: KeygenProgress): string {
  const count = total === undefined ? "" : ` ${done} of ${total}`;
  const texts = {
    primes: `searching for safe primes,${count} found`,
    propose: "publishing the public record",
    ready: `nodes ready:${count}`,
    deal: "encrypting the key shares",
    accepted: `nodes accepted:${count}`,
    test: "making a test signature",
    active: "active",
  };
  return texts[step];
}

/** What the operator must know or do before a restricted key can sign. */
export function restrictionNotes(
  key: KeyInfo,
  { locked }: { readonly locked?: boolean },
): string[] {
  const { zone = "ZONE", dnssecAlgorithm } = key.policy;
  if (locked === true) {
    return [
      "The key is locked, and signs nothing until it has a guard. Next, run:",
      `  thsm ceremony guard ${key.keyId} --zone ${zone} --approvers FILE --quorum M --dir DIR`,
    ];
  }
  if (dnssecAlgorithm === undefined || key.needsPreimage !== true) return [];
  return [
    `The key signs only RRsets of ${zone} with ${algorithmName(dnssecAlgorithm)}. Applications that pass digests, such as Knot and OpenDNSSEC, cannot use it.`,
  ];
}

/** For a newly generated key that the operator would expect the nodes to generate. */
export function dealerWarnings(settings: KeySettings | undefined, key: KeyInfo): string[] {
  if (settings === undefined || key.algorithm === "rsa") return [];
  const reason = generationFault(settings, key.threshold, key.backup);
  if (reason === undefined) return [];
  return [
    `warning: this machine dealt the key, and briefly held all of it, because ${reason}. Specify --dealerless to fail instead`,
  ];
}

/** Returns warnings on how many compromised nodes the ECDSA keys among `keys` tolerate, if there are any. */
export function ecdsaWarnings(
  keys: readonly Pick<KeyInfo, "algorithm" | "threshold" | "parties" | "mayBeStolen">[],
): string[] {
  return namedCurves.flatMap((curve) => {
    const limits = keys
      .filter(({ algorithm }) => algorithm === curve.algorithm)
      .map(({ threshold, parties: { length }, mayBeStolen }) => {
        const signers = threshold === length ? `all ${length}` : `${threshold} of its ${length}`;

        return `A ${threshold}-of-${length} ${curve.name} key needs ${signers} nodes to sign, and tolerates only ${counted(mayBeStolen, "compromised node")}.`;
      });
    const advice = `The threshold protocol for ${curve.name} is new and has had no external review. For a KSK, use 5 of 7 nodes, or 5 of 5 with a backup if the KSK is offline (docs/start/planning.md#choosing-an-algorithm).`;
    return limits.length === 0 ? [] : [...new Set(limits), advice];
  });
}

export function notesOn({ dnskeys, copies }: Pick<ImportedKey, "dnskeys" | "copies">): string[] {
  return [
    `the DNSKEY is unchanged: ${dnskeys.map(dnskeyText).join(", or ")}`,
    "Warning: anyone who has a copy of the private key can sign without the nodes.",
    `Keep the copies until the zone is signed through the token, thsm status shows the key as "safe in the cluster", and its backup has passed a rehearsal. Then destroy them all${copies.length > 0 ? ":" : "."}`,
    ...copies.map((copy) => `  shred -u ${shellQuote(copy)}`),
    "Remember backups, snapshots, the old signer's disk, and the token that the key was exported from.",
  ];
}

function dnskeyText({ zone, flags, algorithm, keyTag }: DnskeyInfo): string {
  const role = roleByFlags(flags);
  const of = zone === undefined ? "" : ` of ${zone}`;
  return `tag ${keyTag} as a ${role}${of} (${algorithmName(algorithm)})`;
}
