/** @module The daemon's configuration file. */
import { readConfig } from "../client/index.js";
import { HsmError } from "../errors.js";
import { logLevels, type LogLevel } from "../log.js";
import { MetricsAddress } from "../metrics-endpoint.js";
import { Setting } from "../setting.js";
import {
  IsArray,
  ValidateIf,
  Equals,
  IsBoolean,
  IsIn,
  IsInt,
  IsNumber,
  IsString,
  Matches,
  Max,
  MaxLength,
  Min,
  MinLength,
} from "../validators.js";

/** thsm-pkcs11d.toml. */
export class DaemonConfig {
  @Setting("the format of this file: 1")
  @Equals(1)
  readonly version: number = 0;

  @Setting("path of client.toml")
  @IsString()
  @MinLength(1)
  readonly client: string = "";

  @Setting("absolute path of the socket, as in pkcs11.conf")
  @Matches(/^\//, { message: "socket must be an absolute path" })
  @MaxLength(107)
  readonly socket: string = "";

  @Setting('permissions of the socket; "0660" lets its group in')
  @Matches(/^0?[0-7]{3}$/, { message: 'socketMode must be octal digits in quotes, as in "0660"' })
  readonly socketMode: string = "0600";

  @Setting('users who may connect beside the socket\'s; "modes": whoever its permissions let in')
  @ValidateIf(({ peers }: DaemonConfig) => peers !== "modes")
  @IsArray()
  @Matches(/^[A-Za-z0-9_][A-Za-z0-9_.-]{0,31}$/, { each: true })
  readonly peers: "modes" | readonly string[] = [];

  @Setting("from which level on lines are logged")
  @IsIn(logLevels)
  readonly logLevel: LogLevel = "info";

  @Setting("connections of all programs; each thread that signs takes one")
  @IsInt()
  @Min(1)
  @Max(4096)
  readonly maxConnections: number = 512;

  @Setting("connections of one program; more threads wait for each other")
  @IsInt()
  @Min(1)
  @Max(4096)
  readonly maxConnectionsPerApplication: number = 128;

  @Setting("connections of all programs of one user of this host")
  @IsInt()
  @Min(1)
  @Max(4096)
  readonly maxConnectionsPerUser: number = 256;

  @Setting("calls of one program at a time; more wait")
  @IsInt()
  @Min(1)
  @Max(4096)
  readonly maxCallsPerApplication: number = 64;

  @Setting("calls of all programs of one user at a time; more wait")
  @IsInt()
  @Min(1)
  @Max(4096)
  readonly maxCallsPerUser: number = 128;

  @Setting(
    "days for which the token's other clients keep a key that a program of this one has destroyed",
    "14 when there are others, else 0",
  )
  @ValidateIf((_, value) => value !== undefined)
  @IsNumber()
  @Min(0)
  @Max(3650)
  readonly keepDestroyedDays?: number;

  @Setting(
    "days after which the nodes make new shares of a key, while a program is logged in",
    "only by thsm key refresh",
  )
  @ValidateIf((_, value) => value !== undefined)
  @IsNumber()
  @Min(1)
  @Max(3650)
  readonly refreshDays?: number;

  @Setting("keys that programs make sign SHA-1 digests too; only for tests of an HSM")
  @IsBoolean()
  readonly allowSha1: boolean = false;

  @MetricsAddress()
  readonly metrics?: string;
}

const missing =
  "there is none: copy the folder that thsm cluster create or thsm init made for this client there, " +
  "or write one; thsm-pkcs11d --help shows all of it";

/** @throws HsmError `ERR_INVALID_CONFIG`, `ERR_UNTRUSTED_FILE`, with file and fields named. */
export async function readDaemonConfig(path: string): Promise<DaemonConfig> {
  try {
    return await readConfig(DaemonConfig, path);
  } catch (error) {
    if (!(error instanceof HsmError) || !(error.cause instanceof Error)) throw error;
    const { code, cause } = error;
    const isMissing = "code" in cause && cause.code === "ENOENT";
    throw new HsmError(code, `${path}: ${isMissing ? missing : cause.message}`, { cause });
  }
}
