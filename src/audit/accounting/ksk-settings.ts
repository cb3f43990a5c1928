/** @module accounting.toml, beside auditor.toml: what the accounting for KSKs needs besides the signers' reports. It is optional. */
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { absolute } from "../../dns/names.js";
import { isServerAddress } from "../../dns/query.js";
import { AreServers, AreZones, IsDuration, Satisfies } from "../../dns/setting-forms.js";
import { HsmError } from "../../base/errors.js";
import { readConfig } from "../../identity/settings-file.js";
import { parseSeconds } from "../../base/util/durations.js";
import { Setting } from "../../base/validation/setting.js";
import { IsArray, IsOptional, Matches } from "../../base/validation/validators.js";

/** The three numbers with which dig begins a DNSKEY or DS record. */
const head = /^(\d+ ){3}/;
/** dig splits a key into long words. A SHA-1 digest is too short. */
const keyForm = /^(?=.{43})([\w+/]{16,} )*[\w+/]*={0,2}$/;

export class AccountingSettings {
  @Setting("zones to account for, besides those that the signers report", "none")
  @IsOptional()
  @IsArray()
  @AreZones()
  readonly zones?: string[];

  @Setting("zones whose state is discarded, once per new entry", "none")
  @IsOptional()
  @IsArray()
  @AreZones()
  readonly discard?: string[];

  @Setting(
    "further servers, each as ADDRESS or ADDRESS@PORT, followed by its zones unless it has all",
    "none",
  )
  @IsOptional()
  @IsArray()
  @AreServers()
  readonly servers?: string[];

  @Setting(
    "other keys that are expected, each as the public key of its DNSKEY record or the digest of its DS record",
    "none",
  )
  @IsOptional()
  @IsArray()
  @Satisfies(
    (text) => keyForm.test(text.replace(head, "")),
    "must be public keys in base64, or SHA-256 or SHA-384 digests",
    true,
  )
  readonly keys?: string[];

  @Setting(
    "ids of further KSKs, such as a spare one that only a DS record names, or one without the SEP flag",
    "none",
  )
  @IsOptional()
  @IsArray()
  @Matches(/^[0-9a-f]{32}$/, { each: true, message: "ksks must be whole key ids" })
  readonly ksks?: string[];

  @Setting("how long after its request a KSK's signature may stay valid", "31d")
  @IsOptional()
  @IsDuration()
  readonly maxValidity?: string;

  @Setting("how long a signer may take to serve a new key set that it has signed", "5m")
  @IsOptional()
  @IsDuration()
  readonly grace?: string;
}

export interface Accounting {
  /** The listed zones, each with the servers that are named only for it. */
  readonly zones: ReadonlyMap<string, readonly string[]>;
  readonly discard: readonly string[];
  /** The servers of all zones, also of reported ones. */
  readonly servers?: readonly string[];
  readonly keys: readonly string[];
  readonly ksks: readonly string[];
  readonly maxValidityMs: number;
  readonly graceMs: number;
}

export function settingsFileOf(auditorFile: string): string {
  return join(dirname(auditorFile), "accounting.toml");
}

/** @throws HsmError `ERR_INVALID_CONFIG`, `ERR_UNTRUSTED_FILE` */
export async function readAccounting(auditorFile: string): Promise<Accounting> {
  const path = settingsFileOf(auditorFile);
  const settings = existsSync(path) ? await readConfig(AccountingSettings, path) : {};
  const { servers = [], keys = [], ksks = [], maxValidity = "31d", grace = "5m" } = settings;
  const zones = new Map(
    settings.zones?.map((zone): [string, string[]] => [absolute(zone, "."), []]),
  );
  for (const [address = "", ...names] of servers.map((entry) => entry.split(/ +/))) {
    for (const zone of names) {
      const own = zones.get(absolute(zone, "."));
      if (own === undefined)
        throw new HsmError("ERR_INVALID_CONFIG", `${path}: servers names ${zone}: add it to zones`);
      own.push(address);
    }
  }
  const declared = keys.map((key) => key.replace(head, "").replaceAll(" ", ""));
  return {
    zones,
    discard: settings.discard?.map((zone) => absolute(zone, ".")) ?? [],
    servers: servers.filter(isServerAddress),
    keys: declared,
    ksks,
    maxValidityMs: msIn(maxValidity),
    graceMs: msIn(grace),
  };
}

function msIn(duration: string): number {
  return 1000 * (parseSeconds(duration) ?? 0);
}
