/** @module Reads the setup of docs/guides/setup.md from Knot's running configuration, which is its only home. */
import { existsSync, statSync } from "node:fs";
import { join } from "node:path";
import { HsmError } from "../errors.js";
import { runTool, textOf } from "./control.js";
import { KnotSettings, type Remote } from "./settings.js";

/** Each signer publishes its lists of keys in the zone that is named after its serials. */
export const keyZones = ["even.signer.invalid.", "odd.signer.invalid."] as const;
/** The comment of a policy whose keys the active signer rolls. */
export const automatic = "thsm-automatic";
export const secondariesGroup = "secondaries";

export interface Policy {
  readonly id: string;
  readonly isAutomatic: boolean;
  /** Knot rolls its keys at present. */
  readonly isRolling: boolean;
  readonly isSingleType: boolean;
  readonly propagationSeconds: number;
  /** A day, unless the policy sets them. */
  readonly ttls: { readonly dnskey: number; readonly longest: number };
  readonly parents: readonly Remote[];
}

export interface Zone {
  readonly name: string;
  readonly policy: Policy;
  readonly sources: readonly Remote[];
  /** The secondaries may transfer it at present. */
  readonly isFed: boolean;
}

export interface Setup {
  /** The remainder of this signer's serials. */
  readonly parity: 0 | 1;
  readonly ownZone: string;
  readonly peerZone: string;
  readonly peers: readonly Remote[];
  readonly directory: string;
  readonly storage: string;
  readonly kasp: string;
  readonly catalog: string;
  readonly zones: readonly Zone[];
  readonly secondaries: readonly Remote[];
  /** These prevent a takeover, and pause the rollovers. An active signer still publishes, because stopping would do more harm. */
  readonly faults: readonly string[];
}

export function directoryIn(storage: string): string {
  return join(storage, "thsm");
}

/** @throws HsmError `ERR_INVALID_CONFIG` unless Knot is one of two signers */
export function setupIn(settings: KnotSettings): Setup {
  const names = [...settings.section("zone").keys()];
  const own = keyZones.filter((zone) => !settings.zone(zone).has("master"));
  if (!keyZones.every((zone) => names.includes(zone)) || own.length !== 1) {
    const text = `Knot must be the primary of one of the zones ${keyZones.join(" and ")}, and a secondary of the other: see docs/guides/setup.md`;
    throw new HsmError("ERR_INVALID_CONFIG", text);
  }
  const parity = own[0] === keyZones[0] ? 0 : 1;
  const { storage } = settings;
  const [ownZone, directory] = [keyZones[parity], directoryIn(storage)];
  const peerZone = keyZones[parity === 0 ? 1 : 0];
  const faults = new Set<string>();
  const demand = (isMet: boolean, fault: string): boolean => isMet || (faults.add(fault), false);

  const policyOf = (id: string): Policy => {
    const get = (item: string): string | undefined => settings.get("policy", item, id);
    const [isAutomatic, isRolling] = [get("comment") === automatic, get("manual") !== "on"];
    const submission = get("ksk-submission");
    const parents = settings.remotesIn(settings.get("submission", "parent", submission));
    demand(parents.length > 0, `policy ${id} needs a ksk-submission that names the parent`);
    demand(
      Number(settings.get("submission", "timeout", submission) ?? 0) === 0,
      `the ksk-submission of policy ${id} must have no timeout`,
    );
    demand(
      !isAutomatic || Number(get("delete-delay")) >= 86_400,
      `policy ${id} needs a delete-delay of at least 1d`,
    );
    const isSingleType = get("single-type-signing") === "on";
    const propagationSeconds = Number(get("propagation-delay") ?? 3600);
    const ttls = {
      dnskey: Number(get("dnskey-ttl") ?? 86_400),
      longest: Number(get("zone-max-ttl") ?? 86_400),
    };
    return { id, isAutomatic, isRolling, isSingleType, propagationSeconds, ttls, parents };
  };

  const zones = names.flatMap((name): Zone[] => {
    const entry = settings.zone(name);
    const get = (item: string): string | undefined => entry.get(item);
    demand(
      get("catalog-role") !== "interpret",
      `the members of the catalog ${name} cannot be taken over: see docs/guides/setup.md, “Leave a catalog”`,
    );
    if (get("dnssec-signing") !== "on") return [];
    // With the policy of the other zones, Knot would generate keys for this one too.
    const isRolled = settings.policyOf(entry).get("comment") === automatic;
    if (get("serial-modulo") === undefined && !isRolled) return [];
    const modulo = `${parity}/2`;
    if (!demand(get("serial-modulo") === modulo, `serial-modulo must be ${modulo} on this signer`))
      return [];
    demand(
      settings.templateOf(name)?.get("notify") === undefined,
      "the template of a signed zone must have no notify setting",
    );
    demand(get("journal-content") === "all", "each signed zone needs journal-content: all");
    const sources = settings.remotesIn(get("master"));
    demand(sources.length > 0, "each signed zone needs a master, which is its source");
    const isFed = settings.listIn(settings.get("zone", "notify", name)).includes(secondariesGroup);
    return [{ name, policy: policyOf(get("dnssec-policy") ?? "default"), sources, isFed }];
  });
  const secondaries = settings.remotesIn(settings.get("remotes", "remote", secondariesGroup));
  const file = join(directory, "keys.zone");
  demand(zones.length > 0, "no zone has dnssec-signing and serial-modulo");
  demand(secondaries.length > 0, `the remotes section needs the group ${secondariesGroup}`);
  demand(settings.get("server", "automatic-acl") === "on", "the server needs automatic-acl: on");
  demand(settings.zone(ownZone).get("file") === file, `the file of ${ownZone} must be ${file}`);
  return {
    parity,
    ownZone,
    peerZone,
    peers: settings.remotesIn(settings.zone(peerZone).get("master")),
    directory,
    storage,
    kasp: settings.database("kasp"),
    catalog: settings.database("catalog"),
    zones,
    secondaries,
    faults: [...faults],
  };
}

/** Checks that Knot would start as a standby and keep its keys, which the running configuration cannot show. */
export async function startFaults(
  { zones, storage, catalog }: Setup,
  file: string,
): Promise<string[]> {
  // Knot purges a former member at the next change of its configuration, even if that lists the zone.
  if (
    existsSync(join(catalog, "data.mdb")) &&
    !(await runTool("kcatalogprint", ["-D", catalog])).text.includes("records: 0\n")
  )
    return [`a reload can erase the keys of a catalog's members: stop Knot, and remove ${catalog}`];
  if (statSync(join(storage, "confdb/data.mdb"), { throwIfNoEntry: false })?.size)
    return [`Knot would stay active after a reboot: use ${file}, and remove ${storage}/confdb`];
  const text = textOf("knotc conf-export", await runTool("knotc", ["-c", file, "conf-export"]));
  const stored = KnotSettings.exported(text);
  const faults = new Set<string>();
  for (const { name, policy } of zones) {
    if (stored.get("policy", "manual", policy.id) !== "on")
      faults.add(`policy ${policy.id} needs manual: on`);
    if (stored.get("zone", "notify", name) !== undefined)
      faults.add(`${name} must have no notify setting`);
  }
  return [...faults].map((fault) => `${fault} in ${file}`);
}
