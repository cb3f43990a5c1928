/** @module accounting.toml, beside auditor.toml: the zones whose KSKs the auditor accounts for, and what it trusts. */
import { dirname, join } from "node:path";
import { absolute } from "../../dns/names.js";
import { AreServers, AreZones, IsDuration, Satisfies } from "../../members/setting-forms.js";
import { HsmError } from "../../errors.js";
import { memberName } from "../../identity/names.js";
import { readConfig } from "../../identity/settings-file.js";
import { secondsIn } from "../../util/time.js";
import { Setting } from "../../validation/setting.js";
import { ArrayMinSize, IsArray, IsOptional, Matches } from "../../validation/validators.js";

/** The three numbers with which dig begins a DNSKEY or DS record. */
const head = /^(\d+ ){3}/;
/** dig splits a key into long words. A SHA-1 digest is too short. */
const keyForm = /^(?=.{43})([\w+/]{16,} )*[\w+/]*={0,2}$/;

export class AccountingSettings {
  @Setting("the zones whose KSKs the auditor accounts for; leave out zones with a CSK")
  @IsArray()
  @ArrayMinSize(1)
  @AreZones()
  readonly zones!: string[];

  @Setting(
    "all signers and at least one secondary, each as ADDRESS or ADDRESS@PORT, followed by its zones unless it has all",
  )
  @IsArray()
  @AreServers()
  readonly servers!: string[];

  @Setting(
    "clients whose dealt and imported keys are expected, besides the cluster's listed dealers",
    "none",
  )
  @IsOptional()
  @IsArray()
  @Matches(memberName, { each: true })
  readonly dealers?: string[];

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
  /** The servers of each zone. */
  readonly zones: ReadonlyMap<string, readonly string[]>;
  readonly dealers: readonly string[];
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
  const settings = await readConfig(AccountingSettings, path);
  const { dealers = [], keys = [], ksks = [], maxValidity = "31d", grace = "5m" } = settings;
  const zones = new Map(
    settings.zones.map((zone): [string, string[]] => [absolute(zone, "."), []]),
  );
  for (const [address = "", ...names] of settings.servers.map((entry) => entry.split(/ +/))) {
    for (const zone of names.length === 0 ? zones.keys() : names) {
      const servers = zones.get(absolute(zone, "."));
      if (servers === undefined)
        throw new HsmError("ERR_INVALID_CONFIG", `${path}: servers names ${zone}: add it to zones`);
      servers.push(address);
    }
  }
  const declared = keys.map((key) => key.replace(head, "").replaceAll(" ", ""));
  return {
    zones,
    dealers,
    keys: declared,
    ksks,
    maxValidityMs: msIn(maxValidity),
    graceMs: msIn(grace),
  };
}

function msIn(duration: string): number {
  return 1000 * (secondsIn(duration) ?? 0);
}
