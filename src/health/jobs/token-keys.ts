/** @module The keys that a client can use, by which a signer finds the id of a published key, and their present state. */
import { readClientConfig, servedBackupsOf } from "../../client/config.js";
import {
  connect,
  dnskeyOf,
  publicKeyObject,
  type HsmClient,
  type KeyInfo,
} from "../../client/index.js";
import type { KeyMargin } from "../../client/keys/margins.js";
import type { TokenKey } from "../../knot/fit.js";
import type { SavedKey } from "../../knot/shred.js";
import { silentLogger } from "../../base/log.js";
import { explainDanger } from "../cluster/safety.js";
import { readStatus } from "../cluster/status.js";
import { DoctorRun } from "../host/doctor-run.js";
import { noteCopies } from "../host/roles/backups.js";

export async function listTokenKeys(configFile: string): Promise<TokenKey[]> {
  return (await withClient(configFile, listKeys)).map(describeKey);
}

export function listSavedKeys(configFile: string): Promise<SavedKey[]> {
  return withClient(configFile, async (client) => {
    // The first reading can take minutes, so it comes before the status. A backup from after the status has had no rehearsal.
    const catalog = await client.keyCatalog();
    const margins = await readMargins(configFile);
    await catalog.catchUp();
    return (await listKeys(client)).map((key) =>
      Object.assign(describeKey(key), {
        danger: explainDanger(margins.get(key.keyId)),
        isRehearsed: key.isRehearsed === true,
      }),
    );
  });
}

/** By key. This client's own backup files are read now, instead of being taken from its last report. */
export async function readMargins(configFile: string): Promise<Map<string, KeyMargin>> {
  const [config, run] = [await readClientConfig(configFile), new DoctorRun()];
  const { name } = config;
  await noteCopies(run, name, servedBackupsOf(config));
  const report = run.facts.reportOf({ name, role: "client", isJoined: false }, []);
  const own = [Object.assign(report, { copies: report.copies ?? [] })];
  const { margins } = await readStatus({ configFile, own, isOwnPartial: true });
  return new Map(margins.map((one) => [one.keyId, one]));
}

async function withClient<T>(
  configFile: string,
  use: (client: HsmClient) => Promise<T>,
): Promise<T> {
  const client = await connect({ configFile, log: silentLogger });
  return await use(client).finally(() => client.close());
}

async function listKeys(client: HsmClient): Promise<KeyInfo[]> {
  const keys = await Promise.all(client.tokens.map((token) => client.keys(token)));
  return keys.flat().filter(({ state, id }) => state === "active" && id.length > 0);
}

function describeKey(key: KeyInfo): TokenKey {
  return {
    id: Buffer.from(key.id).toString("hex"),
    key: Buffer.from(dnskeyOf(publicKeyObject(key), []).key).toString("base64"),
    created: Math.floor(Date.parse(key.createdAt) / 1000),
  };
}
