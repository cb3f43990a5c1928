/** @module Which zones a name server watches: those that its signers or zones.toml name, and those that it has seen before. */
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { absolute } from "../../dns/names.js";
import { isServerAddress } from "../../dns/query.js";
import { isMissing, writeFileDurably } from "../../identity/secret-file.js";
import { IsPath, readConfig } from "../../identity/settings-file.js";
import { asOwner } from "../../process/users.js";
import { readSmallFile } from "../../util/small-file.js";
import { secondsIn } from "../../util/time.js";
import { Setting } from "../../validation/setting.js";
import { IsArray, IsOptional, Matches, ValidateBy } from "../../validation/validators.js";
import type { DoctorRun } from "./doctor-run.js";
import { publicly } from "./public-text.js";
import { edit, shellQuote } from "./fix-commands.js";
import type { Member } from "./member.js";
import type { WatchedZone } from "./zone-types.js";

function Satisfies(test: (text: string) => boolean, form: string): PropertyDecorator {
  const validate = (value: unknown): boolean => typeof value === "string" && test(value);
  return ValidateBy({ name: "form", validator: { validate } }, { message: `$property ${form}` });
}

const IsServer = (): PropertyDecorator => Satisfies(isServerAddress, "must be ADDRESS[@PORT]");

const zoneName = /^(?=.{1,254}$)(\.|([\w/-]{1,63}(\.|$))+)$/;

/** zones.toml, beside client.toml. */
export class ZoneSettings {
  @Setting("zones to watch, besides those that Knot or BIND names", "none")
  @IsOptional()
  @IsArray()
  @Matches(zoneName, { each: true, message: "zones must be domain names, in ASCII" })
  readonly zones?: string[];

  @Setting(
    "the DNS server to query, as ADDRESS or ADDRESS@PORT",
    "the signer's address, or 127.0.0.1",
  )
  @IsOptional()
  @IsServer()
  readonly server?: string;

  @Setting("a resolver or parent server that answers for the zones' DS records", "none")
  @IsOptional()
  @IsServer()
  readonly resolver?: string;

  @Setting(
    "how long before their expiry another signer than Knot or BIND renews RRSIGs, such as 3d",
    "22 % of their validity",
  )
  @IsOptional()
  @Satisfies((text) => secondsIn(text) !== undefined, 'must be a duration, such as "3d"')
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

export function settingsFileOf({ path }: Member): string {
  return join(dirname(path), "zones.toml");
}

export async function readZoneSettings(run: DoctorRun, client: Member): Promise<ZoneSettings> {
  const file = settingsFileOf(client);
  const read = (): Promise<ZoneSettings> => readConfig(ZoneSettings, file);
  const settings = existsSync(file)
    ? await asOwner(client.owner, () => run.attempt("SETTING_WRONG", edit(file), read))
    : undefined;
  return settings ?? new ZoneSettings();
}

const mostBytes = 256 << 20;

function stateFileOf({ path, file }: Member): string {
  return join(dirname(file.pinAttemptsFile ?? file.identityFile ?? path), "watched-zones.json");
}

/** Undefined if the file cannot be read. It must then not be replaced. */
export async function readWatchedZones(
  run: DoctorRun,
  client: Member,
): Promise<Map<string, WatchedZone> | undefined> {
  const file = stateFileOf(client);
  try {
    const text = await asOwner(client.owner, () => readSmallFile(file, mostBytes));
    const zones: WatchedZone[] = JSON.parse(text.toString());
    return new Map(zones.map((one) => [absolute(one.zone, "."), { ...one, keys: [...one.keys] }]));
  } catch (error) {
    if (isMissing(error)) return new Map();
    const text = publicly`could not check the zones that were seen earlier, because ${file} is unreadable or damaged: correct its mode, or delete it`;
    run.reportAs("zone-check-fails", "UNCHECKED", text, `ls -l ${shellQuote(file)}`);
    return undefined;
  }
}

export async function saveWatchedZones(client: Member, zones: WatchedZone[]): Promise<void> {
  const file = stateFileOf(client);
  if (zones.length > 0 || existsSync(file))
    await asOwner(client.owner, () => writeFileDurably(file, JSON.stringify(zones), 0o644));
}
