/**
 * @module The changes that turn Knot's stored configuration, which is a standby's, into that of this signer's roles. They go to
 * the templates and policies, with exceptions for single zones, so that a transaction stays short with any number of zones.
 */
import type { Members } from "./catalog.js";
import { isMember, marks, paused, secondariesGroup, unpaused } from "./marks.js";
import type { KnotSettings } from "./settings.js";

export type Change = readonly string[];

export interface Permissions {
  /** With `automatic-acl`, the servers that get a NOTIFY are also those that may transfer the zone. */
  readonly feeds: boolean;
  readonly rolls: boolean;
}

/**
 * Knot keeps the old KSK for the DS record's TTL plus this time. A resolver that omits RRSIGs tells Knot only what is left of
 * that TTL in its cache. So this alone covers the longest TTL that resolvers honour, a week (RFC 8767, section 4), and a day
 * for the parent's servers.
 */
export const parentDelaySeconds: number = 8 * 86_400;

/** Raises each shorter `parent-delay` to `seconds`. */
export function delayChanges(settings: KnotSettings, seconds: number): Change[] {
  return [...settings.section("submission")].flatMap(([id, entry]) =>
    Number(entry.get("parent-delay") ?? 0) < seconds
      ? [["conf-set", `submission[${id}].parent-delay`, String(seconds)]]
      : [],
  );
}

/** A signed zone that `wanted` lacks gets no permission. */
export function permissionChanges(
  settings: KnotSettings,
  wanted: ReadonlyMap<string, Permissions>,
): Change[] {
  const changes: Change[] = [];
  const [templates, policies] = [new Map<string, boolean>(), new Map<string, boolean>()];
  for (const [id, policy] of settings.section("policy"))
    if (policy.get("comment") === marks.automatic) policies.set(id, false);
  const policyOf = (zone: string): string => settings.zone(zone).get("dnssec-policy") ?? "";
  for (const [zone, { feeds, rolls }] of wanted) {
    const [template, policy] = [settings.templateIdOf(zone), unpaused(policyOf(zone))];
    if (settings.section("template").has(template))
      templates.set(template, feeds || templates.get(template) === true);
    if (settings.section("policy").has(policy))
      policies.set(policy, rolls || policies.get(policy) === true);
  }
  if (!settings.section("remotes").has(secondariesGroup)) templates.clear();
  const isFed = (notify: string | undefined): boolean =>
    settings.listIn(notify).includes(secondariesGroup);
  for (const [id, feeds] of templates)
    if (feeds !== isFed(settings.get("template", "notify", id)))
      changes.push([feeds ? "conf-set" : "conf-unset", `template[${id}].notify`, secondariesGroup]);
  for (const [id, rolls] of policies)
    if (rolls === (settings.get("policy", "manual", id) === "on"))
      changes.push(["conf-set", `policy[${id}].manual`, rolls ? "off" : "on"]);

  for (const zone of settings.section("zone").keys()) {
    const { feeds = false, rolls = false } = wanted.get(zone) ?? {};
    const [own, policy] = [settings.get("zone", "notify", zone), policyOf(zone)];
    const inherited = templates.get(settings.templateIdOf(zone)) ?? false;
    if (own === undefined ? inherited !== feeds : wanted.has(zone) && isFed(own) !== feeds) {
      if (own !== undefined) changes.push(["conf-unset", `zone[${zone}].notify`]);
      if (inherited !== feeds && settings.section("remotes").has(secondariesGroup))
        changes.push(["conf-set", `zone[${zone}].notify`, feeds ? secondariesGroup : ""]);
    }
    const isSigned = settings.zone(zone).get("dnssec-signing") === "on";
    if (isSigned && rolls !== (policies.get(policy) ?? false))
      changes.push([
        "conf-set",
        `zone[${zone}].dnssec-policy`,
        rolls ? unpaused(policy) : paused(policy),
      ]);
  }
  return [...pausedCopies(settings, changes), ...changes];
}

/** A member starts in its template without any permission. */
export function memberChanges(settings: KnotSettings, members: Members): Change[] {
  const changes: Change[] = [];
  for (const [zone, entry] of settings.section("zone"))
    if (isMember(entry) && !members.has(zone)) changes.push(["conf-unset", `zone[${zone}]`]);
  for (const [zone, { template, comment }] of members) {
    const isNew = !settings.section("zone").has(zone);
    if (
      settings.templateIdOf(zone) === template &&
      settings.get("zone", "comment", zone) === comment
    )
      continue;
    const policy = settings.get("template", "dnssec-policy", template) ?? "";
    const items = { template, comment, "dnssec-policy": paused(policy) };
    if (isNew) changes.push(["conf-set", `zone[${zone}]`]);
    if (
      settings.section("remotes").has(secondariesGroup) &&
      settings.get("zone", "notify", zone) === undefined
    )
      changes.push(["conf-set", `zone[${zone}].notify`, ""]);
    for (const [item, value] of Object.entries(items))
      changes.push(["conf-set", `zone[${zone}].${item}`, value]);
  }
  return [...pausedCopies(settings, changes), ...changes];
}

/** Creates the policies that `changes` needs. */
function pausedCopies(settings: KnotSettings, changes: readonly Change[]): Change[] {
  const named = new Set(changes.map(([, , value]) => value));
  return [...settings.section("policy")].flatMap(([id, entry]) => {
    if (!named.has(paused(id)) || settings.section("policy").has(paused(id))) return [];
    const path = `policy[${paused(id)}]`;
    const items = [...entry].filter(([item]) => !/^(id|comment|manual)$/.test(item));
    const all = items.map(([item, value]) => ["conf-set", `${path}.${item}`, ...value.split(" ")]);
    return [["conf-set", path], ["conf-set", `${path}.manual`, "on"], ...all];
  });
}

/** The same text for a stored configuration and for the running one that the above has made of it. It has secrets. */
export function withoutPermissions(settings: KnotSettings): string {
  const lines = Iterator.from(settings.all()).flatMap(({ section, id, item, value }) => {
    const isOurs =
      item === "manual" ||
      (item === "parent-delay" && Number(value) <= parentDelaySeconds) ||
      id !== unpaused(id) ||
      (item === "notify" && [secondariesGroup, ""].includes(value));
    if (item === "domain")
      return [`${id} ${unpaused(settings.zone(id).get("dnssec-policy") ?? "")}`];
    return isOurs || (section === "zone" && item === "dnssec-policy")
      ? []
      : [`${section} ${id} ${item} ${value}`];
  });
  return lines.toArray().toSorted().join("\n");
}
