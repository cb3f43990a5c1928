/** @module Installs the agent of a NATS server: its logins, agent.toml and the first server.conf. */
import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { ErrorWithLog, HsmError } from "../base/errors.js";
import { readCluster } from "../identity/cluster.js";
import { readIfPresent, writeFileDurably } from "../identity/secret-file.js";
import {
  agentConfigOf,
  agentFiles,
  readAgentConfig,
  writeAgentConfig,
  type AgentConfig,
} from "./agent-config.js";
import { createLogin } from "./member-files.js";
import { activeStore } from "./server-store.js";
import { editsOf, serverConfOf, storageIn } from "./server-conf.js";
import type { CommonSettings } from "./server-settings.js";

/** As in agent.toml. An existing agent.toml keeps its `storeDir` and its common settings. */
export interface AgentSettings
  extends
    CommonSettings,
    Pick<
      AgentConfig,
      | "name"
      | "host"
      | "hosts"
      | "listen"
      | "port"
      | "monitorPort"
      | "tls"
      | "storeDir"
      | "provisioner"
    > {
  readonly routePort?: number | undefined;
  readonly syncAlways?: boolean | undefined;
  /** The cluster is new, so the agent of its first server creates the streams. */
  readonly isNew: boolean;
  /** The cluster may not yet have the streams of its original, single server. */
  readonly isGrowing?: boolean | undefined;
  /** Logins that an existing server.conf may lack without having been edited. */
  readonly newLogins?: readonly string[];
}

const mostShown = 30;

/**
 * Needs cluster.toml and tls/ in `directory`. It can be repeated. The caller sets the files' owner.
 * @throws HsmError `ERR_CONFLICT` if server.conf was edited; `ERR_INVALID_CONFIG`
 */
export async function installAgent(
  directory: string,
  { isNew, isGrowing = false, newLogins = [], ...settings }: AgentSettings,
): Promise<void> {
  const dir = resolve(directory);
  const at = (file: keyof typeof agentFiles): string => join(dir, agentFiles[file]);
  const cluster = await readCluster(at("cluster"));
  const old = existsSync(at("config")) ? await readAgentConfig(at("config")) : undefined;
  const found = (await readIfPresent(at("serverConf")))?.toString("utf8");
  const isTaken = cluster.members.some(
    ({ login, retired }) => !retired && login === settings.provisioner,
  );
  if (isTaken && settings.provisioner !== old?.provisioner) {
    throw new HsmError(
      "ERR_INVALID_CONFIG",
      "the provisioner has the login of a member, which would lock that member out: ask for a correct bundle",
    );
  }
  const login = async (file: "login" | "receiptLogin"): Promise<string> =>
    old !== undefined && existsSync(at(file)) ? old[file] : await createLogin(at(file));
  const merged = agentConfigOf(old ?? { version: 1 }, settings, {
    storeDir: old?.storeDir ?? settings.storeDir,
    storage: old?.storage ?? storageIn(found ?? "", settings.hosts.length) ?? settings.storage,
    keyStorage: (old ?? settings).keyStorage,
    retention: (old ?? settings).retention,
    whenFull: (old ?? settings).whenFull,
    login: await login("login"),
    receiptLogin: await login("receiptLogin"),
  });
  const hasSecondStore = activeStore(merged) !== merged.storeDir || undefined;
  const config = agentConfigOf(merged, { hasSecondStore });
  // Only one agent does it: a stream that is created twice gets a new creation time, and nodes take it for replaced.
  if (isNew && old === undefined && found === undefined && config.host === config.hosts[0])
    await writeFileDurably(at("createStreams"), "", 0o644);
  const grows = config.hosts.length > 1 && (old === undefined ? isGrowing : old.hosts.length === 1);
  // An existing file may say that the copy is complete.
  if (grows && !existsSync(at("awaitStreams")))
    await writeFileDurably(at("awaitStreams"), "", 0o644);
  const conf = await serverConfOf(dir, config, cluster);
  const edits = found === undefined ? [] : editsOf(found, conf, newLogins);
  if (edits.length > 0) {
    throw new ErrorWithLog(
      "ERR_CONFLICT",
      `${at("serverConf")} differs from the generated file. The agent would remove (-) or add (+) these lines:\n${edits.slice(0, mostShown).map(withoutSecret).join("\n")}\n` +
        "To accept that, rename the file and repeat this command",
    );
  }
  await writeAgentConfig(at("config"), config);
  await writeFileDurably(at("serverConf"), conf.text, 0o644);
}

function withoutSecret(line: string): string {
  return line
    .replace(/\b(pass(?:word)?|token|key|seed)\b\s*[:= ].*/i, "$1: …")
    .replace(/\/\/[^/]*@/, "//…@");
}
