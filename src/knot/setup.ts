/** @module Reads a signer's setup from Knot's configuration, which is its only home. */
import { join } from "node:path";
import { HsmError } from "../base/errors.js";
import { isMember, marks, secondariesGroup, unpaused } from "./marks.js";
import type { KnotSettings, Remote } from "./settings.js";
import { faultsIn } from "./supported.js";

/** Each of two signers publishes its lists of keys in the zone that is named after its serials. */
export const keyZones = ["even.signer.invalid.", "odd.signer.invalid."] as const;

export interface Policy {
  readonly id: string;
  readonly isAutomatic: boolean;
  readonly isSingleType: boolean;
  readonly hasNsec3: boolean;
  readonly propagationSeconds: number;
  /** A day, unless the policy sets them. */
  readonly ttls: { readonly dnskey: number; readonly longest: number };
  readonly parents: readonly Remote[];
}

export interface Zone {
  readonly name: string;
  readonly policy: Policy;
  /** None for a single signer's zone file. */
  readonly sources: readonly Remote[];
  /** The secondaries may transfer it at present. Always true without secondaries. */
  readonly isFed: boolean;
  /** The service has taken it from a catalog. */
  readonly isMember: boolean;
}

export interface Pair {
  readonly ownZone: string;
  readonly peerZone: string;
  readonly peers: readonly Remote[];
  /** As the standby, this signer takes over by itself. */
  readonly takesOver: boolean;
}

export interface Setup {
  readonly settings: KnotSettings;
  /** The remainder of this signer's serials. */
  readonly parity: 0 | 1;
  /** Undefined on a single signer. */
  readonly pair: Pair | undefined;
  readonly directory: string;
  readonly kasp: string;
  readonly zones: readonly Zone[];
  readonly catalogs: readonly string[];
  /** None if a single signer serves its zones itself. */
  readonly secondaries: readonly Remote[];
  /** These prevent a takeover, and pause the rollovers. An active signer still publishes, because stopping would do more harm. */
  readonly faults: readonly string[];
}

export function directoryIn(storage: string): string {
  return join(storage, "thsm");
}

export function isPaired(zones: ReadonlyMap<string, unknown>): boolean {
  return keyZones.some((zone) => zones.has(zone));
}

/** Whether the service maintains this signer's zones, and does not only repeat failed signing. */
export function isMaintained(settings: KnotSettings): boolean {
  return isPaired(settings.section("zone")) || signerTemplateIn(settings) !== undefined;
}

export function signerTemplateIn(settings: KnotSettings): string | undefined {
  return [...settings.section("template")].find(
    ([, one]) => one.get("comment") === marks.signer,
  )?.[0];
}

/** @throws HsmError `ERR_INVALID_CONFIG` unless the service maintains this signer */
export function setupIn(settings: KnotSettings): Setup {
  const pair =
    signerTemplateIn(settings) && !isPaired(settings.section("zone"))
      ? undefined
      : pairIn(settings);
  const parity = pair?.ownZone === keyZones[1] ? 1 : 0;
  const directory = directoryIn(settings.storage);
  const secondaries = settings.remotesIn(settings.get("remotes", "remote", secondariesGroup));
  const policies = new Map<string, Policy>();
  const [zones, catalogs, faults] = [[] as Zone[], [] as string[], [] as string[]];
  for (const name of settings.section("zone").keys()) {
    const entry = settings.zone(name);
    if (entry.get("catalog-role") === "interpret")
      faults.push(
        `Knot would erase the keys of ${name}'s members: see docs/guides/setup.md, “Use a catalog”`,
      );
    else if (entry.get("comment") === marks.catalog) catalogs.push(name);
    else if (entry.get("dnssec-signing") !== "on") {
      if (pair && !entry.get("notify") && name !== pair.peerZone)
        faults.push(`${name} reaches no secondary: it needs dnssec-signing or a notify setting`);
    } else if (pair && entry.get("serial-modulo") !== `${parity}/2`)
      faults.push(`${name} needs serial-modulo: ${parity}/2 on this signer`);
    else {
      const id = unpaused(entry.get("dnssec-policy") ?? "default");
      zones.push({
        name,
        policy: policies.getOrInsertComputed(id, () => policyIn(settings, id)),
        sources: settings.remotesIn(entry.get("master")),
        isFed:
          secondaries.length === 0 ||
          settings.listIn(entry.get("notify")).includes(secondariesGroup),
        isMember: isMember(entry),
      });
    }
  }
  const file = join(directory, "keys.zone");
  if (pair && settings.zone(pair.ownZone).get("file") !== file)
    faults.push(`the file of ${pair.ownZone} must be ${file}`);
  faults.push(
    ...faultsIn(
      settings,
      zones.map(({ name }) => name),
      pair !== undefined,
    ),
  );
  const kasp = settings.database("kasp");
  return { settings, parity, pair, directory, kasp, zones, catalogs, secondaries, faults };
}

function pairIn(settings: KnotSettings): Pair {
  const [own, peer] = Object.values(
    Object.groupBy(keyZones, (zone) => Number(settings.zone(zone).has("master"))),
  );
  const [[ownZone] = [], [peerZone] = []] = [own, peer];
  if (!ownZone || !peerZone || !keyZones.every((zone) => settings.section("zone").has(zone))) {
    const text = `Knot is not set up as a signer, or as one of two with the zones ${keyZones.join(" and ")}: see docs/guides/setup.md`;
    throw new HsmError("ERR_INVALID_CONFIG", text);
  }
  const peers = settings.remotesIn(settings.zone(peerZone).get("master"));
  const takesOver = peers.some(
    ({ id }) => settings.get("remote", "comment", id) === marks.takeover,
  );
  return { ownZone, peerZone, peers, takesOver };
}

function policyIn(settings: KnotSettings, id: string): Policy {
  const get = (item: string): string | undefined => settings.get("policy", item, id);
  return {
    id,
    isAutomatic: get("comment") === marks.automatic,
    isSingleType: get("single-type-signing") === "on",
    hasNsec3: get("nsec3") === "on",
    propagationSeconds: Number(get("propagation-delay") ?? 3600),
    ttls: {
      dnskey: Number(get("dnskey-ttl") ?? 86_400),
      longest: Number(get("zone-max-ttl") ?? 86_400),
    },
    parents: settings.remotesIn(settings.get("submission", "parent", get("ksk-submission"))),
  };
}
