/** @module Keeps `thsm key destroy` from stopping a zone, and a rehearsal from revealing its key. */
import type { HsmClient, KeyInfo } from "../../client/index.js";
import { fetchReports, type Relayed } from "../../health/cluster/observe.js";
import { connectViewer, readMachine, type Machine } from "../../health/cluster/viewer.js";
import { KeyNames, neededKeysOf, type AssertedName } from "../../health/key-names.js";
import { isRemoved } from "../../health/zone-causes.js";
import { keyTagOf } from "../../dns/dnskey.js";
import { HsmError } from "../../base/errors.js";
import {
  hidesZones,
  mostZoneKeys,
  type MachineReport,
  type ReportedZone,
} from "../../streams/channels/machine-report.js";
import { toHex } from "../../base/util/encoding.js";
import { zoneKeysOf } from "./ksk.js";

const connectMs = 10_000;

export async function readReports(configFile: string): Promise<Machine & Relayed> {
  const machine = await readMachine(configFile);
  const viewer = await connectViewer(machine, machine.servers, connectMs, true);
  try {
    return { ...machine, ...(await fetchReports(viewer, machine.servers.length)) };
  } finally {
    await viewer.connection.close();
  }
}

/** @throws HsmError `ERR_CONFLICT` */
export async function requireUnused(
  client: HsmClient,
  configFile: string,
  keyId: string,
): Promise<void> {
  const key = (await client.keyCatalog()).get(keyId);
  const need = key && (await whyNeeded(client, configFile, key));
  if (need === undefined) return;
  throw new HsmError(
    "ERR_CONFLICT",
    `key ${keyId} was not destroyed, because ${need}. For a removed zone, use --zone. To destroy it anyway, add --force`,
  );
}

/**
 * Undefined only if the reports show that no zone uses the key. An old report counts too, because a signer that is down needs
 * its keys when it returns. `isAnySigner`: also count the signers of other tokens, which may publish an offline KSK.
 */
export async function whyNeeded(
  client: HsmClient,
  configFile: string,
  key: KeyInfo,
  isAnySigner: boolean = false,
): Promise<string | undefined> {
  const { cluster, dir, isAnswered: isCurrent, reports } = await readReports(configFile);
  const names = isCurrent ? KeyNames.of(reports) : await KeyNames.read(dir);
  const tokens = isAnySigner ? cluster.tokens.map(({ name }) => name) : [key.token];
  const clients = [...new Set(tokens.flatMap((token) => client.clientsOf(token)))];
  const own = isCurrent ? reports.filter(({ name }) => clients.includes(name)) : [];
  const use = names.get(toHex(key.id), (name) => clients.includes(name)) ?? publication(key, own);
  const unsure = cluster.isProduction
    ? unsureClients(clients, own, key.createdAt)
    : own.filter(hidesZones).map(({ name }) => name);
  if (use === undefined && unsure.length === 0) return undefined;
  const need = use
    ? `the signer on ${use.by} needs it as ${use.name}. Remove it from the signer`
    : `a signer may need it: ${unsure.join(", ")} has not reported the keys of all its zones since the key was made. Check thsm status`;
  const advice = isCurrent
    ? "and wait two minutes for the next report"
    : "and run thsm doctor on the NATS servers, because no agent answers";
  return `${need}, ${advice}`;
}

/** Every `ALGORITHM.TAG` that the key can have in a zone. */
export function marksOf(key: KeyInfo): string[] {
  return zoneKeysOf(key).map((dnskey) => `${dnskey.algorithm}.${keyTagOf(dnskey)}`);
}

/** Signers other than Knot name only the keys that sign. A published successor shows only by its key tag. */
export function publication(
  key: KeyInfo,
  reports: readonly Pick<MachineReport, "name" | "zones">[],
): AssertedName | undefined {
  const marks = marksOf(key);
  for (const { name: by, zones } of reports) {
    for (const { zone, keys } of zones) {
      // Among thousands of keys, some have the same tag. One with an id is another key.
      const found = keys.find(
        ({ id, algorithm, tag }) => id === undefined && marks.includes(`${algorithm}.${tag}`),
      );
      if (found) return { by, name: `the DNSKEY ${found.tag} that ${zone} publishes` };
    }
  }
  return undefined;
}

/** The clients whose reports cannot show that a key of this age is unused. */
export function unsureClients(
  clients: readonly string[],
  reports: readonly MachineReport[],
  createdAt: string,
): string[] {
  const isWhole = ({ zones, zoneCount, zonesTime = "", mayBeOffline }: MachineReport): boolean =>
    zoneCount === 0
      ? mayBeOffline
      : zones.length === zoneCount && zonesTime > createdAt && zones.every(isListed);
  return clients.filter((name) => !reports.some((one) => one.name === name && isWhole(one)));
}

/** A zone has no keys until they were read, and a full list may have been cut. One that does not validate shows no successor. */
function isListed(zone: ReportedZone): boolean {
  if (isRemoved(zone)) return true;
  const { length } = neededKeysOf(zone);
  return length > 0 && length < mostZoneKeys && zone.keys.some(({ isPublished }) => isPublished);
}
