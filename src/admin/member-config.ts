/** @module Finds the configuration of the client or operator as which a command acts, and connects the client. */
import { join } from "node:path";
import { connect, readClientConfig, type HsmClient } from "../client/index.js";
import { HsmError } from "../base/errors.js";
import { createLogger } from "../base/log.js";
import { ownOperator } from "../deployment/find-workstation.js";
import { actingFor } from "../base/process/service-user.js";
import { showSlowStart } from "../base/process/slow-start.js";

export interface ClientChoice {
  readonly config?: string;
  readonly debug?: boolean;
}

const defaultConfig = "/etc/thsm/client.toml";

/** Returns the path of client.toml. From here on, root acts as that client's user. */
export function configFile(options: ClientChoice): string {
  return actingFor(chosenConfig(options));
}

export function chosenConfig({ config }: ClientChoice): string {
  return config ?? process.env["THSM_CONFIG"] ?? defaultConfig;
}

/** Returns the path of this client's cluster.toml. */
export async function clusterFileOf(options: ClientChoice): Promise<string> {
  return (await readClientConfig(configFile(options))).cluster;
}

/**
 * Returns the path of operator.toml: `file`, else the one in `dir`, else the one that the environment names, else this host's.
 * @throws HsmError `ERR_INVALID_CONFIG`
 */
export function operatorConfigOf(file: string | undefined, dir: string | undefined): string {
  const inDir = dir === undefined ? undefined : join(dir, "operator", "operator.toml");
  const found = file ?? inDir ?? process.env["THSM_OPERATOR_CONFIG"] ?? ownOperator();
  if (found !== undefined) return found;
  throw new HsmError(
    "ERR_INVALID_CONFIG",
    "no operator configuration: specify operator.toml with --as, or a development cluster with --dir",
  );
}

/** Runs `action` with a connected client, and closes it whatever happens. */
export async function withClient<T>(
  options: ClientChoice,
  action: (client: HsmClient) => Promise<T>,
): Promise<T> {
  const log = createLogger("thsm", options.debug === true ? "debug" : "error");
  const client = await connect({
    configFile: configFile(options),
    log,
    onSlowStart: showSlowStart,
  });
  try {
    return await action(client);
  } finally {
    await client.close();
  }
}
