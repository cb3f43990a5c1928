/** @module Finds the key that `--key` of an audit command names. */
import { readIn, withKeyEvents, type AuditScope, type HistorySource } from "../../audit/index.js";
import { HsmError } from "../../base/errors.js";
import { readKeyEvent } from "../../streams/wire/open.js";
import { listText } from "../../base/util/key-groups.js";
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
