/** @module Which zones a name server watches: those that its signers or zones.toml name, and those that it has seen before. */
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { absolute } from "../../../dns/names.js";
import { AreServers, AreZones, IsDuration, IsServer } from "../../../dns/setting-forms.js";
import { lockDirectory } from "../../../identity/process-lock.js";
import { isMissing, writeFileDurably } from "../../../identity/secret-file.js";
import { IsPath, readConfig } from "../../../identity/settings-file.js";
import { readSmallFile } from "../../../base/util/small-file.js";
import { Setting } from "../../../base/validation/setting.js";
import { IsArray, IsOptional } from "../../../base/validation/validators.js";
import type { DoctorRun } from "../doctor-run.js";
import { publicly } from "../public-text.js";
import { shellQuote } from "../fix-commands.js";
import type { Client } from "../roles/client.js";
import type { WatchedZone } from "./zone-types.js";

/** zones.toml, beside client.toml. */
export class ZoneSettings {
  @Setting("zones to watch, besides those that Knot or BIND names", "none")
  @IsOptional()
  @IsArray()
  @AreZones()
  readonly zones?: string[];

  @Setting(
    "the DNS server to query, as ADDRESS or ADDRESS@PORT",
    "where the signer listens, or this host's port 53",
  )
  @IsOptional()
  @IsServer()
  readonly server?: string;

  @Setting(
    "a resolver or parent server that answers for the zones' DS and NS records",
    "the parents of the reference setup, or this host's resolver; none on a development cluster",
  )
  @IsOptional()
  @IsServer()
  readonly resolver?: string;

  @Setting(
    "the secondaries, each as ADDRESS or ADDRESS@PORT, followed by its zones unless it has all",
    "those of the reference setup, or none",
  )
  @IsOptional()
  @IsArray()
  @AreServers()
  readonly secondaries?: string[];

  @Setting("the servers of a second provider that signs the zones itself, in the same form", "none")
  @IsOptional()
  @IsArray()
  @AreServers()
  readonly providers?: string[];

  @Setting(
    "how long a secondary may stay behind, and how long transfers from the source may fail",
    "15m",
  )
  @IsOptional()
  @IsDuration()
  readonly maxLag?: string;

  @Setting("zones that page for a fault at their parent, also on a signer with many zones", "none")
  @IsOptional()
  @IsArray()
  @AreZones()
  readonly important?: string[];

  @Setting("zones that this host signs without publishing them", "none")
  @IsOptional()
  @IsArray()
  @AreZones()
  readonly shadow?: string[];

  @Setting("zones for which you are turning DNSSEC off", "none")
  @IsOptional()
  @IsArray()
  @AreZones()
  readonly insecure?: string[];

  @Setting("zones that you are moving to keys outside the token", "none")
  @IsOptional()
  @IsArray()
  @AreZones()
  readonly leaving?: string[];

  @Setting(
    "how long before their expiry the signer renews RRSIGs, such as 3d, unless its own settings say so",
    "derived from each RRSIG",
  )
  @IsOptional()
  @IsDuration()
  readonly refresh?: string;

  @Setting("a further Knot's configuration file or database", "none")
  @IsOptional()
  @IsPath()
  readonly knot?: string;

  @Setting("a further BIND's named.conf", "none")
  @IsOptional()
  @IsPath()
  readonly bind?: string;
}

export function zoneSet(names: readonly string[] = []): Set<string> {
  return new Set(names.map((zone) => absolute(zone, ".")));
}

export function settingsFileOf({ path }: Client): string {
  return join(dirname(path), "zones.toml");
}

export async function readZoneSettings(
  run: DoctorRun,
  client: Client,
): Promise<ZoneSettings | undefined> {
  const file = settingsFileOf(client);
  if (!existsSync(file)) return undefined;
  return await run.load(file, () => readConfig(ZoneSettings, file));
}

const mostBytes = 256 << 20;

function stateFileOf({ stateDirectory }: Client): string {
  return join(stateDirectory, "watched-zones.json");
}

/** Undefined if the file cannot be read. It must then not be replaced. */
export async function readWatchedZones(
  run: DoctorRun,
  client: Client,
): Promise<Map<string, WatchedZone> | undefined> {
  const file = stateFileOf(client);
  try {
    const text = await readSmallFile(file, mostBytes);
    const zones: WatchedZone[] = JSON.parse(text.toString());
    return new Map(zones.map((one) => [absolute(one.zone, "."), { ...one, keys: [...one.keys] }]));
  } catch (error) {
    if (isMissing(error)) return new Map();
    const text = publicly`could not check the zones that were seen earlier, because ${file} is unreadable or damaged: correct its mode, or delete it`;
    run.reportAs("zone-check-fails", "UNCHECKED", text, `ls -l ${shellQuote(file)}`);
    return undefined;
  }
}

/**
 * A report and `--forget-zone` may run at the same time, so each changes what the file has now.
 * @throws HsmError `ERR_CONFLICT` while the other one is writing
 */
export async function changeWatchedZones(
  run: DoctorRun,
  client: Client,
  change: (present: ReadonlyMap<string, WatchedZone>) => WatchedZone[],
): Promise<void> {
  const release = await lockDirectory(client.stateDirectory, "zones-lock");
  try {
    const present = await readWatchedZones(run, client);
    if (present)
      await writeFileDurably(stateFileOf(client), JSON.stringify(change(present)), 0o644);
  } finally {
    await release();
  }
}
