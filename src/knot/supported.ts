/** @module The settings of Knot that a maintained signer supports. Any other is a fault, because it could write to other servers or change serials unnoticed. */
import { existsSync, statSync } from "node:fs";
import { join } from "node:path";
import { runTool } from "./control.js";
import { marks, secondariesGroup, unpaused } from "./marks.js";
import type { KnotEntry, KnotSettings } from "./settings.js";

/** Each pattern matches a whole `item: value`, or with `item` alone, every value. The other sections affect no key, serial or transfer. */
const supported = {
  policy: `id comment manual keystore algorithm [kz]sk-(size|lifetime) single-type-signing offline-ksk keytag-modulo
    dnskey-ttl zone-max-ttl (propagation|delete|trash)-delay rrsig-.* nsec3.* reproducible-signing signing-threads
    ksk-submission cds-.* dnskey-management:full`,
  submission: "id comment parent check-interval parent-delay timeout:0",
  remote:
    "id comment address via key tls cert-.* no-edns block-notify-after-transfer automatic-acl:on",
  zone: String.raw`id domain comment template storage file master master-pin-tolerance notify notify-delay acl ddns-master:.+
    dnssec-(signing|policy|validation) serial-modulo serial-policy:(increment|dateserial) zonefile-.* journal-.* zonemd-.*
    (provide-)?ixfr.* (refresh|retry|expire)-m(in|ax)-interval semantic-checks default-ttl zone-max-size adjust-threads
    (global-)?module:(mod-(stats|dnstap|rrl|cookies|noudp|probe)\S*\s?)+`,
};
/** These would differ between two signers. */
const singleOnly =
  "ksk-shared serial-policy ddns-master update-delay catalog-(role|zone|group) reverse-generate external-validation";

const patternOf = (words: string): RegExp =>
  new RegExp(`^(${words.split(/\s+/).join("|")})(:.*)?$`, "s");

/** `zones` are the signed ones. */
export function faultsIn(
  settings: KnotSettings,
  zones: readonly string[],
  isPair: boolean,
): string[] {
  const faults = new Set<string>();
  const demand = (isMet: boolean, fault: string): void => void (isMet || faults.add(fault));
  const patterns = new Map(
    Object.entries(supported).map(([section, words]) => [
      section,
      patternOf(isPair ? words : `${words} ${singleOnly}`),
    ]),
  );
  const check = (section: string, id: string, entry = settings.section(section).get(id)): void => {
    const pattern = patterns.get(section === "template" ? "zone" : section);
    for (const [item, value] of entry ?? [])
      demand(
        (value === "off" && item !== "automatic-acl") || pattern?.test(`${item}:${value}`) === true,
        `${section} ${id} has an unsupported setting: ${item}`,
      );
  };
  const secondaries = settings
    .remotesIn(settings.get("remotes", "remote", secondariesGroup))
    .map(({ id }) => id);
  const [policies, acls, remotes] = [new Set<string>(), new Set<string>(), new Set(secondaries)];
  for (const name of zones) {
    const entry = settings.zone(name);
    check("zone", name);
    check("template", settings.templateIdOf(name));
    policies.add(unpaused(entry.get("dnssec-policy") ?? "default"));
    for (const id of settings.listIn(entry.get("acl"))) acls.add(id);
    for (const { id } of settings.remotesIn(entry.get("master"))) remotes.add(id);
    demand(
      !isPair || entry.get("journal-content") === "all",
      "each signed zone needs journal-content: all",
    );
    demand(
      !isPair || Boolean(entry.get("master")),
      "each signed zone needs a master, which is its source",
    );
  }
  for (const id of policies) {
    const get = (item: string): string | undefined => settings.get("policy", item, id);
    const parents = settings.remotesIn(settings.get("submission", "parent", get("ksk-submission")));
    check("policy", id);
    check("submission", get("ksk-submission") ?? "");
    for (const parent of parents) remotes.add(parent.id);
    demand(parents.length > 0, `policy ${id} needs a ksk-submission that names the parent`);
    demand(
      get("comment") !== marks.automatic || Number(get("delete-delay")) >= 86_400,
      `policy ${id} needs a delete-delay of at least 1d`,
    );
  }
  for (const id of remotes) check("remote", id);
  demand(
    !isPair || secondaries.length > 0,
    `the remotes section needs the group ${secondariesGroup}`,
  );
  if (secondaries.length === 0) return [...faults];
  demand(settings.get("server", "automatic-acl") === "on", "the server needs automatic-acl: on");
  const keys = secondaries.map((id) => settings.get("remote", "key", id));
  for (const id of isPair ? acls : [])
    demand(
      !admits(settings, settings.section("acl").get(id), keys),
      `acl ${id} lets a secondary transfer from the standby: remove it, or give it a TSIG key of its own`,
    );
  return [...faults];
}

/** Addresses prove nothing, because a secondary may connect from another one than it listens on. */
function admits(
  settings: KnotSettings,
  acl: KnotEntry | undefined,
  keys: readonly (string | undefined)[],
): boolean {
  if (acl?.get("deny") === "on" || !settings.listIn(acl?.get("action")).includes("transfer"))
    return false;
  const remotes = settings
    .remotesIn(acl?.get("remote"))
    .map(({ id }) => settings.get("remote", "key", id));
  const wanted = [...settings.listIn(acl?.get("key")), ...remotes];
  return wanted.length === 0 || wanted.some((key) => key === undefined || keys.includes(key));
}

/** Checks that Knot would start as a standby and keep its keys, which the running configuration cannot show. */
export async function startFaults(
  stored: KnotSettings,
  zones: readonly string[],
  file: string,
): Promise<string[]> {
  const [catalog, database] = [stored.database("catalog"), join(stored.storage, "confdb")];
  // Knot purges a former member at the next change of its configuration, even if that lists the zone.
  if (
    existsSync(join(catalog, "data.mdb")) &&
    !(await runTool("kcatalogprint", ["-D", catalog])).text.includes("records: 0\n")
  )
    return [`a reload can erase the keys of a catalog's members: stop Knot, and remove ${catalog}`];
  if (statSync(join(database, "data.mdb"), { throwIfNoEntry: false })?.size)
    return [`Knot would stay active after a reboot: use ${file}, and remove ${database}`];
  const faults = new Set<string>();
  for (const name of zones.filter((one) => stored.section("zone").has(one))) {
    const entry = stored.zone(name);
    if (stored.policyOf(entry).get("manual") !== "on")
      faults.add(`policy ${entry.get("dnssec-policy")} needs manual: on`);
    if (entry.has("notify") && stored.section("remotes").has(secondariesGroup))
      faults.add("no signed zone or its template may have a notify setting");
  }
  return [...faults].map((fault) => `${fault} in ${file}`);
}
