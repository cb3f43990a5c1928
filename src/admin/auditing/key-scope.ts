/** @module Finds the keys that `--key` and `--zone` of an audit command name. */
import {
  readIn,
  readKeyRecords,
  withKeyEvents,
  type AuditScope,
  type HistorySource,
} from "../../audit/index.js";
import { HsmError } from "../../base/errors.js";
import { readKeyEvent } from "../../streams/wire/open.js";
import { keysText, listText, type NamedKey } from "../../base/util/key-groups.js";
import { counted, shortened } from "../../base/util/format.js";
import { presentLines } from "../../base/util/lists.js";
import { canonicalZone, type KeyNames, type KeyTitle } from "../../health/key-names.js";
import type { Cluster } from "../../identity/cluster.js";
import { hexOf, keysNamed } from "../key/key-name.js";

/**
 * Replaces the key's name in a scope with its id. Former names and destroyed keys count too. Only a whole id takes precedence,
 * because a client chooses the labels, and could otherwise divert the audit of one key to another. This pass verifies nothing,
 * because it only selects what the audit reports on.
 * @throws HsmError `ERR_INVALID_ARGUMENT` unless the name fits exactly one key, or has the form of a whole id
 */
export async function withKeyId(scope: AuditScope, source: HistorySource): Promise<AuditScope> {
  const { key: name } = scope;
  if (name === undefined) return scope;
  const [hex, found] = [hexOf(name), new Set<string>()];
  for await (const entry of (await withKeyEvents(source)).entries("THSM_KEY")) {
    const event = readIn(entry, readKeyEvent);
    if (event === undefined) continue;
    if (event.key === hex) return { ...scope, key: hex };
    const [label = "", id = ""] = "label" in event ? [event.label, event.id] : [];
    if (name !== "" && keysNamed([{ keyId: event.key, label, id }], name).length > 0)
      found.add(event.key);
  }
  // A request can name a key that was never proposed.
  const [key = /^[0-9a-f]{32}$/.exec(hex)?.[0], another] = found;
  if (key !== undefined && another === undefined) return { ...scope, key };
  throw new HsmError(
    "ERR_INVALID_ARGUMENT",
    key === undefined
      ? `the audit log has no key ${JSON.stringify(name)}: specify a label or an id that thsm key list shows`
      : `${JSON.stringify(name)} matches several keys; specify one of these ids: ${listText([...found])}`,
  );
}

export interface ZoneSelection {
  readonly keys: ReadonlySet<string>;
  /** Sentences on how the requests of these keys may differ from the zone's. */
  readonly caveats: readonly string[];
  /** Of all keys. */
  readonly titles: ReadonlyMap<string, KeyTitle>;
}

/**
 * The log records which key signed, but not for which zone. So this selects each key that is known to have served the zone.
 * @throws HsmError `ERR_INVALID_ARGUMENT` if there is none
 */
export async function selectZone(
  typed: string,
  source: HistorySource,
  cluster: Cluster,
  names: KeyNames,
): Promise<ZoneSelection> {
  const zone = canonicalZone(typed);
  const records = await readKeyRecords(await withKeyEvents(source), cluster);
  const titles = names.titlesOf(records, cluster);
  const all = Array.from(titles, ([keyId, title]): NamedKey & KeyTitle => ({ keyId, ...title }));
  const own = all.filter(({ zones }) => zones.includes(zone));
  if (own.length === 0) {
    const known = [...new Set(all.flatMap(({ zones }) => zones))].toSorted();
    const text = `no key of zone ${JSON.stringify(typed)} is known (known zones: ${listText(known, 5) || "none"}): check the name, or use --key. This auditor learns a zone's keys from its name server's report, for example when you run thsm status with this auditor.toml`;
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  const unknown = all
    .filter(({ zones, wasActive }) => wasActive && zones.length === 0)
    .map(({ keyId, label }) => ({ keyId, label: shortened(label) }));
  const shared = own.filter(({ zones }) => zones.length > 1);
  const caveats = presentLines([
    unknown.length > 0 &&
      `This result may be incomplete. It omits ${counted(unknown.length, "key")} whose zone is unknown, such as keys that left a zone before this auditor had a report of it. Use --key for ${keysText(unknown)}.`,
    shared.length > 0 &&
      `This result may include signatures for other zones, which have also used ${keysText(shared)}.`,
  ]);
  return { keys: new Set(own.map(({ keyId }) => keyId)), caveats, titles };
}
