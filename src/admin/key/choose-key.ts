/** @module Finds the token, key or backups that a command's arguments name. */
import type { HsmClient, KeyInfo, KeySummary } from "../../client/index.js";
import { HsmError } from "../../base/errors.js";
import { keysNamed, tagTest } from "./key-name.js";
import { zoneKeysOf } from "./ksk.js";

/** Returns the named token, or else the client's only token. */
export function chooseToken(client: HsmClient, name: string | undefined): string {
  const [first, second] = client.tokens;
  if (name !== undefined) return name;
  if (first === undefined) {
    throw new HsmError(
      "ERR_INVALID_CONFIG",
      `client ${client.name} has no token: add it to one with thsm cluster change --token`,
    );
  }
  if (second !== undefined) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `this client has several tokens; select one with --token: ${client.tokens.join(", ")}`,
    );
  }
  return first;
}

/**
 * Finds an active key by its label, id, id prefix, CKA_ID or key tag. A step that is hard to undo sets `byTag` to false:
 * among a thousand keys, a mistyped tag often belongs to another key.
 * @throws HsmError `ERR_UNKNOWN_KEY`; `ERR_INVALID_ARGUMENT` if several keys match
 */
export async function chooseKey(
  client: Pick<HsmClient, "tokens" | "keyCatalog" | "keys">,
  token: string | undefined,
  wanted: string,
  { byTag = true }: { readonly byTag?: boolean } = {},
): Promise<KeyInfo> {
  const tokens = token === undefined ? client.tokens : [token];
  const catalog = await client.keyCatalog();
  // This throws the error for a token that the client may not use.
  if (token !== undefined && !client.tokens.includes(token)) await client.keys(token);
  const active = [...catalog.summaries()].filter(
    (key) => key.state === "active" && tokens.includes(key.token),
  );
  const infosOf = (keys: readonly KeySummary[]): KeyInfo[] =>
    keys.flatMap(({ keyId }) => catalog.get(keyId) ?? []);
  let found = infosOf(keysNamed(active, wanted));
  const hasTag = tagTest(wanted);
  // One key's tag may be another's id prefix or CKA_ID. Neither may win, even where a tag selects no key.
  if (hasTag !== undefined && (byTag || found.length > 0) && found[0]?.label !== wanted) {
    const named = new Set(found.map(({ keyId }) => keyId));
    found = infosOf(active).filter((key) => named.has(key.keyId) || zoneKeysOf(key).some(hasTag));
  }
  const [key, another] = found;
  if (key === undefined) {
    const hint = byTag || hasTag === undefined ? "" : ". This command takes no key tag";
    throw new HsmError(
      "ERR_UNKNOWN_KEY",
      `no active key has the label or id ${JSON.stringify(wanted)}; see: thsm key list${hint}`,
    );
  }
  if (another !== undefined) {
    const ids = found.map(({ keyId }) => keyId).join(", ");
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `${JSON.stringify(wanted)} matches several keys; specify one of these ids: ${ids}`,
    );
  }
  return key;
}
