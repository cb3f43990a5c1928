/** @module The settings in client.toml. The file contains no secrets, only their paths. */
import { dirname, join, resolve } from "node:path";
import { HsmError } from "../base/errors.js";
import { maxCustodians } from "../identity/custodian.js";
import { LoginSettings } from "../identity/login-settings.js";
import { memberName } from "../identity/names.js";
import { IsPath, readConfig } from "../identity/settings-file.js";
import { logLevels, type LogLevel } from "../base/log.js";
import { AcceptedCustodians, AcceptedKeyLoss } from "../streams/members/member.js";
import { Setting } from "../base/validation/setting.js";
import { maxParties } from "../base/util/threshold.js";
import {
  ArrayMaxSize,
  ArrayMinSize,
  IsArray,
  IsBoolean,
  IsIn,
  IsInt,
  IsOptional,
  IsString,
  Matches,
  Max,
  Min,
} from "../base/validation/validators.js";

export const maxEnrollmentMs = 60_000;

export class ClientConfig extends LoginSettings {
  @Setting("the client's name in cluster.toml")
  @Matches(memberName)
  readonly name!: string;

  @Setting("path of the identity key, which is encrypted with the PIN")
  @IsPath()
  readonly identityFile!: string;

  @Setting("path of a file that contains the PIN, for running thsm without a terminal")
  @IsOptional()
  @IsPath()
  readonly pinSource?: string;

  @Setting("path of the file that counts wrong PINs; must be writable", "identityFile.attempts")
  @IsOptional()
  @IsPath()
  readonly pinAttemptsFile?: string;

  @Setting(
    "directory for messages that NATS has not stored yet; should be writable",
    "directory of pinAttemptsFile",
  )
  @IsOptional()
  @IsPath()
  readonly outboxDirectory?: string;

  @Setting("number of different wrong PINs in a row after which the PIN is locked")
  @IsInt()
  @Min(3)
  @Max(1000)
  readonly pinAttemptsMax: number = 10;

  @Setting(
    "timeout of a signing call in milliseconds, for `thsm` and the library; PKCS#11 calls use `timeout` of pkcs11.conf",
  )
  @IsInt()
  @Min(100)
  @Max(110_000)
  readonly timeoutMs: number = 25_000;

  @Setting("number of nodes needed to sign with a new key", "a majority")
  @IsOptional()
  @IsInt()
  @Min(2)
  @Max(maxParties)
  readonly threshold?: number;

  @Setting(
    "number of nodes that must store their share before a new key is activated",
    "n−1, but at least k+1 and at most n; k after `enrollmentMs` for a generated key with a backup",
  )
  @IsOptional()
  @IsInt()
  @Min(2)
  @Max(maxParties)
  readonly minimumAccepted?: number;

  @Setting("time in milliseconds for the nodes to accept their shares of a new key")
  @IsInt()
  @Min(1000)
  @Max(maxEnrollmentMs)
  readonly enrollmentMs: number = 20_000;

  @Setting(
    "back up each new key for the cluster's custodians, if it has any; `thsm join` sets this on a new client",
  )
  @IsBoolean()
  readonly automaticBackups: boolean = false;

  @Setting(
    "paths of NAME.custodian.toml files; each new key is backed up for these custodians instead, unless the roster shows that they are former ones",
    "none",
  )
  @IsOptional()
  @IsArray()
  @ArrayMinSize(2)
  @ArrayMaxSize(maxCustodians)
  @IsString({ each: true })
  readonly custodians?: string[];

  @Setting("number of custodians needed to restore a key", "a majority")
  @IsOptional()
  @IsInt()
  @Min(2)
  @Max(maxCustodians)
  readonly custodianThreshold?: number;

  @Setting(
    "directory for key backups; must be writable; required if custodians is set",
    "with automaticBackups, backup in outboxDirectory",
  )
  @IsOptional()
  @IsPath()
  readonly backupDirectory?: string;

  @AcceptedKeyLoss()
  readonly acceptKeyLoss?: string[];

  @AcceptedCustodians()
  readonly acceptCustodians?: string[];

  @Setting(
    "maximum number of requests in progress per session and key; four times as many between distant sites",
  )
  @IsInt()
  @Min(1)
  @Max(64)
  readonly window: number = 4;

  @Setting(
    "maximum number of signatures per request; for elliptic keys, times 4 up to 3 of 5 nodes, otherwise times 2; for keys that allow over 64, times 4 again",
  )
  @IsInt()
  @Min(1)
  @Max(64)
  readonly batch: number = 16;

  @Setting("has no effect; use logLevel in pkcs11d.toml, or thsm --debug")
  @IsIn(logLevels)
  readonly logLevel: LogLevel = "info";
}

/** The settings with their derived defaults filled in. */
export interface ReadyClientConfig extends ClientConfig {
  readonly outboxDirectory: string;
}

/** Where auditors find this client's backups, even if it makes none by default. */
export function servedBackupsOf({ backupDirectory, outboxDirectory }: ReadyClientConfig): string {
  return backupDirectory ?? join(outboxDirectory, "backup");
}

/**
 * Reads and validates client.toml.
 * @throws HsmError `ERR_INVALID_CONFIG`, naming the file and the problem
 */
export async function readClientConfig(path: string): Promise<ReadyClientConfig> {
  const config = await readConfig(ClientConfig, path);
  const { pinAttemptsFile, identityFile, custodians, backupDirectory } = config;
  const outboxDirectory = config.outboxDirectory ?? dirname(pinAttemptsFile ?? identityFile);
  if (config.automaticBackups) {
    Object.assign(config, { backupDirectory: backupDirectory ?? join(outboxDirectory, "backup") });
  } else if ((custodians === undefined) !== (backupDirectory === undefined)) {
    const text = `${path}: set both custodians and backupDirectory, or neither`;
    throw new HsmError("ERR_INVALID_CONFIG", text);
  }
  if (custodians === undefined) return Object.assign(config, { outboxDirectory });
  const files = custodians.map((file) => resolve(dirname(path), file));
  return Object.assign(config, { outboxDirectory, custodians: files });
}
