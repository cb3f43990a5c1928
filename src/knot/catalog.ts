/**
 * @module Turns a catalog's members (RFC 9432) into ordinary zones. Knot's own `catalog-role: interpret` is unsuitable: it erases
 * the key records of a removed member, and generates keys for a new one before anyone has asked its parent.
 */
import { join } from "node:path";
import { HsmError } from "../base/errors.js";
import { readIfPresent, writeFileDurably } from "../identity/secret-file.js";
import type { Control } from "./control.js";
import { isMember, marks } from "./marks.js";
import { signerTemplateIn, type Setup } from "./setup.js";

/** In the service's directory. Knot's configuration includes it, so that the members outlast a reload and a reboot. */
export const membersFile = "catalog.members";

/** Each member's settings, by zone. */
export type Members = ReadonlyMap<string, { readonly template: string; readonly comment: string }>;

/** @throws HsmError unless every catalog is loaded and valid */
export async function readMembers(
  control: Control,
  { settings, catalogs, zones }: Setup,
): Promise<Members> {
  const members = new Map<string, { template: string; comment: string }>();
  const policies = new Set(zones.map(({ policy }) => policy.id));
  const usual = signerTemplateIn(settings) ?? "default";
  for (const catalog of catalogs) {
    for (const { zone, id, group } of membersIn(
      catalog,
      await control.read("zone-read", catalog),
    )) {
      const listed = settings.section("zone").get(zone);
      // A zone that the operator has listed keeps its settings.
      if (listed !== undefined && !isMember(listed)) continue;
      const template = settings.get("template", "dnssec-signing", group) === "on" ? group : usual;
      // The service turns `manual` off only for a policy in use.
      const policy = settings.get("template", "dnssec-policy", template) ?? "";
      if (settings.get("policy", "manual", policy) !== "on" && !policies.has(policy))
        throw new HsmError(
          "ERR_INVALID_CONFIG",
          `template ${template} needs a policy with manual: on`,
        );
      members.getOrInsert(zone, { template, comment: marks.member + id });
    }
  }
  return members;
}

/** `text` is the output of `knotc zone-read`, in which Knot escapes any unusual character of a name. */
export function membersIn(
  catalog: string,
  text: string,
): { zone: string; id: string; group: string }[] {
  const [zones, groups] = [new Map<string, string>(), new Map<string, string>()];
  const versions: string[] = [];
  for (const [, owner = "", type, data = ""] of text.matchAll(
    /^\[\S+\] (\S+) \d+ (PTR|TXT) "?(.*?)"?$/gm,
  )) {
    const [, group, id] =
      /^(group\.)?([^.]+)\.zones\.$/.exec(owner.slice(0, -catalog.length)) ?? [];
    if (owner === `version.${catalog}`) versions.push(data);
    else if (id !== undefined && group && type === "TXT") groups.set(id, data);
    else if (id !== undefined && !group && type === "PTR") {
      if (zones.has(id))
        throw new HsmError("ERR_INVALID_MESSAGE", `${owner} has several PTR records`);
      zones.set(id, data.toLowerCase());
    }
  }
  if (versions.join() !== "2")
    throw new HsmError("ERR_INVALID_MESSAGE", `${catalog} needs the record version TXT "2"`);
  return Array.from(zones, ([id, zone]) => ({ zone, id, group: groups.get(id) ?? "" }));
}

export async function storeMembers({ directory }: Setup, members: Members): Promise<void> {
  const entries = Array.from(
    members,
    ([zone, { template, comment }]) =>
      `  - domain: "${zone}"\n    template: "${template}"\n    comment: "${comment}"\n`,
  );
  const [file, text] = [join(directory, membersFile), `zone:\n${entries.toSorted().join("")}`];
  if ((await readIfPresent(file))?.toString() !== text) await writeFileDurably(file, text);
}
