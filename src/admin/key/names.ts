/** @module The zone, role and key tag of a client's keys. */
import { dirname } from "node:path";
import { toHex } from "../../base/util/encoding.js";
import { type KeyInfo, type HsmClient, readClientConfig } from "../../client/index.js";
import { canonicalZone, KeyNames, zoneIn } from "../../health/key-names.js";
import { readCluster } from "../../identity/cluster.js";
import type { Namer } from "./views/list.js";
import { keyText } from "../../base/util/key-groups.js";
import { oneLine } from "../../base/util/one-line.js";
import { lastingKeys } from "./select.js";

export async function namerOf(configFile: string): Promise<Namer> {
  const names = await KeyNames.read(dirname(configFile));
  const cluster = await readCluster((await readClientConfig(configFile)).cluster);
  return ({ id, token, policy: { zone }, guard }) =>
    names.nameOf({
      id: toHex(id),
      zone,
      guard: guard?.statement,
      isUser: (client) => cluster.mayUse(client, token),
    });
}

/** Without a zone, all keys. A key that several zones share belongs to the one after which it is named. */
export function keysOfZone(keys: KeyInfo[], zone: string | undefined, nameOf: Namer): KeyInfo[] {
  if (zone === undefined) return keys;
  const wanted = canonicalZone(zone);
  return keys.filter((key) => {
    const name = nameOf(key);
    return name !== undefined && zoneIn(name) === wanted;
  });
}

/** Returns what messages call the key with an id. A key that is created later is called by that id. */
export async function labelsOf(
  client: HsmClient,
  configFile: string,
): Promise<(keyId: string) => string> {
  const [keys, nameOf] = [await lastingKeys(client), await namerOf(configFile)];
  const labelOf = (key: KeyInfo): string => {
    const [{ keyId, label }, name] = [key, nameOf(key)];
    return name === undefined
      ? `${JSON.stringify(label)} (${keyId.slice(0, 8)})`
      : oneLine(keyText({ keyId, label, name }));
  };
  const labels = new Map(keys.map((key) => [key.keyId, labelOf(key)]));
  return (keyId) => labels.get(keyId) ?? keyId;
}
