/** @module client.toml: what a client needs to speak for itself. Secrets only by file path. */
import { dirname, resolve } from "node:path";
import { HsmError } from "../errors.js";
import { maxCustodians } from "../identity/custodian.js";
import { LoginSettings } from "../identity/login-settings.js";
import { memberName } from "../identity/names.js";
import { IsPath, readConfig } from "../identity/settings-file.js";
import { logLevels, type LogLevel } from "../log.js";
import { Setting } from "../setting.js";
import { maxParties } from "../threshold.js";
import {
  ArrayMaxSize,
  ArrayMinSize,
  IsArray,
  IsIn,
  IsInt,
  IsOptional,
  IsString,
  Matches,
  Max,
  Min,
} from "../validators.js";

export class ClientConfig extends LoginSettings {
  @Setting("the client's name in cluster.toml")
  @Matches(memberName)
  readonly name!: string;

  @Setting("path of the identity key, encrypted under the PIN")
  @IsPath()
  readonly identityFile!: string;

  @Setting("path of a file with the PIN, for the thsm command without a terminal")
  @IsOptional()
  @IsPath()
  readonly pinSource?: string;

  @Setting("path of the file that counts wrong PINs; must be writable", "identityFile.attempts")
  @IsOptional()
  @IsPath()
  readonly pinAttemptsFile?: string;

  @Setting("folder for what NATS does not have yet; should be writable", "where pinAttemptsFile is")
  @IsOptional()
  @IsPath()
  readonly outboxDirectory?: string;

  @Setting("so many different wrong PINs in a row lock the PIN")
  @IsInt()
  @Min(3)
  @Max(1000)
  readonly pinAttemptsMax: number = 10;

  @Setting("milliseconds that a signature may take, outages included")
  @IsInt()
  @Min(100)
  @Max(110_000)
  readonly timeoutMs: number = 25_000;

  @Setting("how many nodes sign with a new key", "a majority")
  @IsOptional()
  @IsInt()
  @Min(2)
  @Max(maxParties)
  readonly threshold?: number;

  @Setting("how many nodes must have a share before a new key is used", "all nodes, or all but one")
  @IsOptional()
  @IsInt()
  @Min(2)
  @Max(maxParties)
  readonly minimumAccepted?: number;

  @Setting("milliseconds that nodes have to accept a new key")
  @IsInt()
  @Min(1000)
  @Max(60_000)
  readonly enrollmentMs: number = 20_000;

  @Setting("paths of NAME.custodian.toml: people who can open each new key together", "nobody")
  @IsOptional()
  @IsArray()
  @ArrayMinSize(2)
  @ArrayMaxSize(maxCustodians)
  @IsString({ each: true })
  readonly custodians?: string[];

  @Setting("how many of them it takes, at least 2", "a majority")
  @IsOptional()
  @IsInt()
  @Min(2)
  @Max(maxCustodians)
  readonly custodianThreshold?: number;

  @Setting("folder for the backups that they can open; must be writable, and is needed with them")
  @IsOptional()
  @IsPath()
  readonly backupDirectory?: string;

  @Setting("requests that a session may have under way for one key at once")
  @IsInt()
  @Min(1)
  @Max(64)
  readonly window: number = 4;

  @Setting("signatures that one request asks for at most; of elliptic keys twice as many")
  @IsInt()
  @Min(1)
  @Max(64)
  readonly batch: number = 16;

  @Setting("without effect: pkcs11d.toml and thsm --debug say what is logged")
  @IsIn(logLevels)
  readonly logLevel: LogLevel = "info";
}

/** With what else follows from the file. */
export interface ReadyClientConfig extends ClientConfig {
  readonly outboxDirectory: string;
}

/** @throws HsmError `ERR_INVALID_CONFIG` naming the file and what is wrong in it. */
export async function readClientConfig(path: string): Promise<ReadyClientConfig> {
  const config = await readConfig(ClientConfig, path);
  const { pinAttemptsFile, identityFile, custodians, backupDirectory } = config;
  const outboxDirectory = config.outboxDirectory ?? dirname(pinAttemptsFile ?? identityFile);
  if ((custodians === undefined) !== (backupDirectory === undefined)) {
    const text = `${path}: custodians and backupDirectory belong together`;
    throw new HsmError("ERR_INVALID_CONFIG", text);
  }
  if (custodians === undefined) return Object.assign(config, { outboxDirectory });
  const files = custodians.map((file) => resolve(dirname(path), file));
  return Object.assign(config, { outboxDirectory, custodians: files });
}
