/** @module node.toml: where a node finds its identity, its cluster and its data. Holds no secret. */
import { HsmError } from "../errors.js";
import { LoginSettings } from "../identity/login-settings.js";
import { memberName } from "../identity/names.js";
import { IsPath, readConfig, settingsError } from "../identity/settings-file.js";
import { logLevels, type LogLevel } from "../log.js";
import { MetricsAddress } from "../metrics-endpoint.js";
import { Setting } from "../setting.js";
import { longestDestroyDelayDays } from "../streams/erasures.js";
import { IsIn, IsInt, IsNumber, Matches, Max, Min } from "../validators.js";

export class NodeFile extends LoginSettings {
  @Setting("the node's name in cluster.toml")
  @Matches(memberName)
  readonly name!: string;

  @Setting("path of the identity key, which thsm identity create makes")
  @IsPath()
  readonly identityFile!: string;

  @Setting("folder for journal and key shares; never copy it")
  @IsPath()
  readonly dataDir!: string;

  @Setting("threads that sign, at most one a core")
  @IsInt()
  @Min(1)
  @Max(64)
  readonly workers: number = 1;

  @Setting("from which level on lines are logged")
  @IsIn(logLevels)
  readonly logLevel: LogLevel = "info";

  @Setting("milliseconds that the clocks of two machines may differ")
  @IsInt()
  @Min(0)
  @Max(600_000)
  readonly clockToleranceMs: number = 30_000;

  @Setting("milliseconds from now after which no request may expire")
  @IsInt()
  @Min(1000)
  @Max(600_000)
  readonly maxRequestLifetimeMs: number = 120_000;

  @Setting("seconds between two checkpoints; the same on all nodes")
  @IsInt()
  @Min(1)
  @Max(86_400)
  readonly checkpointSeconds: number = 60;

  @Setting("days that the node keeps its shares of a destroyed key, which can be revived meanwhile")
  @IsNumber()
  @Min(0)
  @Max(longestDestroyDelayDays)
  readonly destroyDelayDays: number = 0;

  @MetricsAddress()
  readonly metrics?: string;
}

/** A node's configuration with absolute paths. */
export interface NodeConfig extends Omit<NodeFile, "version" | "tlsCert" | "tlsKey"> {
  readonly tls: { readonly certFile: string; readonly keyFile: string } | undefined;
}

/** @throws HsmError `ERR_INVALID_CONFIG` naming the file and what is wrong in it. */
export async function readNodeConfig(path: string): Promise<NodeConfig> {
  const file = await readConfig(NodeFile, path);
  const { version: _version, tlsCert, tlsKey, metrics, ...config } = file;
  if ((tlsCert === undefined) !== (tlsKey === undefined)) {
    const cause = new HsmError("ERR_INVALID_CONFIG", "tlsCert and tlsKey go together");
    throw settingsError(path, cause);
  }
  const isWithTls = tlsCert !== undefined && tlsKey !== undefined;
  return {
    ...config,
    tls: isWithTls ? { certFile: tlsCert, keyFile: tlsKey } : undefined,
    ...(metrics === undefined ? {} : { metrics }),
  };
}
