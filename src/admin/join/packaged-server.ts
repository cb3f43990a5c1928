/** @module What must be checked and changed when the packaged nats-server takes over from another one. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { agentFiles, packagedServer, readAgentConfig } from "../../deployment/agent-config.js";
import { serversIn, type Bundle } from "../../deployment/bundle.js";
import { HsmError } from "../../base/errors.js";
import { greetings, type Greeting } from "../../streams/connection/greetings.js";
import {
  interimServer,
  isRecommended,
  needsInterimServer,
  recommendedServer,
} from "../../streams/connection/server-versions.js";
import { oneLine } from "../../base/util/one-line.js";
import { runProgram } from "../../base/process/run-program.js";
import type { Host } from "./host.js";

const greetMs = 3000;

/**
 * Returns whether to turn syncing on, which a cluster that began on nats-server 2.9 lacks. That needs a restart, so a mere
 * repetition of `thsm join` leaves it off.
 * @throws HsmError `ERR_CONFLICT` if the packaged server or the running ones are too old
 */
export async function prepareTakeover(
  { dir }: Host,
  { file }: Bundle,
  addresses: readonly string[],
  takesSettings: boolean = false,
): Promise<boolean> {
  const { out } = await runProgram(packagedServer, ["--version"]);
  const [version = ""] = /\d+\.\d+\.\d+/.exec(out) ?? [];
  requireRecommended(version);
  const config = join(dir, agentFiles.config);
  const names = serversIn(file).map(({ name }) => name);
  // A server that has been taken over must still be able to get a roster or a certificate.
  const { code } = await runProgram("systemctl", ["is-enabled", "thsm-nats.service"]);
  if (code !== 0) requireUpgradePath(names, await greetings(addresses, greetMs), version);
  const { syncAlways } = existsSync(config) ? await readAgentConfig(config) : file.nats;
  return (code !== 0 || takesSettings) && !syncAlways;
}

/** @throws HsmError `ERR_CONFLICT`, also if the release is unknown */
export function requireRecommended(version: string): void {
  if (isRecommended(version)) return;
  throw new HsmError(
    "ERR_CONFLICT",
    `nothing was changed: ${packagedServer} ${version ? `is release ${version}` : "does not run"}. Install threshold-hsm-nats with nats-server ${recommendedServer}`,
  );
}

/** A single server can skip releases, because it replicates nothing. @throws HsmError `ERR_CONFLICT` */
export function requireUpgradePath(
  names: readonly string[],
  greeted: readonly Greeting[],
  target: string,
): void {
  // On a new machine, Debian's unconfigured server may answer, under a random name.
  const old = greeted.filter(
    ({ name = "", version = "" }) => names.includes(name) && needsInterimServer(version, target),
  );
  if (names.length === 1 || old.length === 0) return;
  const list = oneLine(old.map(({ name, version }) => `${name} runs ${version}`).join(", "));
  throw new HsmError(
    "ERR_CONFLICT",
    `nothing was changed: all servers must run nats-server ${interimServer} before any goes to ${target}, but ${list}. Build it with go install github.com/nats-io/nats-server/v2@v${interimServer}, and follow docs/install/upgrade.md, “nats-server”`,
  );
}
