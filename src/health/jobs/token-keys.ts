/** @module The keys that a client can use, by which a signer finds the id of a published key. */
import { connect, dnskeyOf, publicKeyObject } from "../../client/index.js";
import type { SavedKey } from "../../knot/fit.js";
import { silentLogger } from "../../base/log.js";

export async function listTokenKeys(configFile: string): Promise<SavedKey[]> {
  const client = await connect({ configFile, log: silentLogger });
  try {
    const keys = await Promise.all(client.tokens.map((token) => client.keys(token)));
    return keys
      .flat()
      .filter(({ state, id }) => state === "active" && id.length > 0)
      .map((key) => ({
        id: Buffer.from(key.id).toString("hex"),
        key: Buffer.from(dnskeyOf(publicKeyObject(key), []).key).toString("base64"),
        created: Math.floor(Date.parse(key.createdAt) / 1000),
        isSafe: key.lacking.length === 0 && key.backup !== undefined && key.ends === undefined,
        isRehearsed: key.exposures.some(
          ({ kind, time }) => kind === "rehearsed" && key.backup && time >= key.backup.time,
        ),
      }));
  } finally {
    await client.close();
  }
}
