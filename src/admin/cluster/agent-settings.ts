/**
 * @module Reads and changes the local settings of a NATS server, and compares them with what its agent has applied.
 */
import { statfs } from "node:fs/promises";
import { dirname, join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import {
  agentConfigOf,
  agentFiles,
  readAgentConfig,
  repairRequest,
  writeAgentConfig,
  type AgentConfig,
  isUnlocked,
} from "../../deployment/agent-config.js";
import { readAgentState, settingsDigest, type AgentState } from "../../deployment/agent-state.js";
import { HsmError, reasonOf } from "../../base/errors.js";
import { readCluster } from "../../identity/cluster.js";
import { readIfPresent, writeFileDurably } from "../../identity/secret-file.js";
import type { WhenFull } from "../../streams/layout/eviction.js";
import { dayMs } from "../../base/util/durations.js";
import { printIfTerminal } from "../../base/process/terminal.js";
import { asUserFor, actingUser } from "../../base/process/service-user.js";
import { asOwner } from "../../base/process/users.js";
import { poll, pollUntil } from "../../base/util/waiting.js";
import { refuse } from "../refuse.js";

interface AgentChange {
  readonly storage?: number;
  readonly keyStorage?: number;
  readonly retention?: string;
  readonly whenFull?: WhenFull;
  readonly placeLeader?: "on" | "off";
  readonly block?: readonly string[];
  readonly unblock?: readonly string[];
  readonly unlock?: boolean;
  readonly lock?: boolean;
  readonly repair?: boolean;
}

const applyMs = 20_000;
const repairMs = 30_000;

export interface AgentSettings extends Pick<
  AgentConfig,
  "name" | "storage" | "retention" | "placeLeader" | "blocked"
> {
  readonly isRunning: boolean;
  readonly isApplied: boolean;
  readonly roster: number | undefined;
  readonly keyStorage: number | undefined;
  readonly whenFull: WhenFull;
  readonly unlockedUntil: string | undefined;
  readonly warnings: readonly string[];
}

/** @throws HsmError `ERR_INVALID_CONFIG`, `ERR_UNTRUSTED_FILE` */
export async function agentSettings(file: string): Promise<AgentSettings> {
  return await asOwner(actingUser(file), async () =>
    settingsOf(await readAgentConfig(file), await readAgentState(dirname(file))),
  );
}

/** Waits for a running agent to apply the change. @throws HsmError `ERR_INVALID_ARGUMENT`, and as `agentSettings` */
export async function changeAgentSettings(
  file: string,
  flags: AgentChange,
): Promise<AgentSettings & { readonly changed: boolean }> {
  return await asUserFor(file, [], async () => {
    const old = await readAgentConfig(file);
    const config = await change(file, old, flags);
    if (flags.repair === true) await requestRepair(dirname(file));
    const changed = flags.repair === true || !isDeepStrictEqual(config, old);
    return { ...settingsOf(config, await whenApplied(dirname(file), config)), changed };
  });
}

/** Waits for the outcome, so that the agent's warnings describe it. A request that is not met by then stays. */
async function requestRepair(dir: string): Promise<void> {
  const marker = join(dir, agentFiles.repair);
  await writeFileDurably(marker, repairRequest, 0o644);
  printIfTerminal("waiting for the repair");
  await pollUntil(
    async () => {
      const state = await readAgentState(dir);
      if (state === undefined) return true;
      const folder = (await readIfPresent(marker))?.toString("utf8") ?? "";
      return folder !== repairRequest && folder === state.repair;
    },
    { everyMs: 250, limitMs: repairMs },
  );
}

function settingsOf(config: AgentConfig, state: AgentState | undefined): AgentSettings {
  return {
    name: config.name,
    isRunning: state !== undefined,
    isApplied: state?.settings === settingsDigest(config),
    roster: parseInt(state?.roster ?? "", 10) || undefined,
    storage: config.storage,
    keyStorage: config.keyStorage,
    retention: config.retention,
    whenFull: config.whenFull ?? "refuse",
    placeLeader: config.placeLeader,
    blocked: config.blocked,
    unlockedUntil: isUnlocked(config, Date.now()) ? config.unlockedUntil : undefined,
    warnings: state?.warnings ?? [
      "these settings apply once the agent runs: run systemctl start thsm-agent",
    ],
  };
}

async function change(file: string, old: AgentConfig, flags: AgentChange): Promise<AgentConfig> {
  const { keyStorage = old.keyStorage } = flags;
  const growth = (keyStorage ?? 0) - (old.keyStorage ?? 0);
  const {
    storage = old.storage + Math.max(0, growth),
    retention = old.retention,
    block = [],
    unblock = [],
  } = flags;
  const { members } = await readCluster(join(dirname(file), agentFiles.cluster));
  const names = new Set([...members.map(({ name }) => name), ...old.blocked]);
  const unknown = [...block, ...unblock].find((name) => !names.has(name));
  if (unknown !== undefined)
    refuse(`the roster has no member ${unknown}: choose from ${[...names].join(", ")}`);
  if (block.some((name) => unblock.includes(name)))
    refuse("--block and --unblock name the same member: omit one");
  if (storage <= (keyStorage ?? 0))
    refuse("--storage must exceed --key-storage, which it includes");
  if (storage !== old.storage)
    await checkStorage(old, storage, await readAgentState(dirname(file)));
  const config = agentConfigOf(old, {
    storage,
    keyStorage,
    retention,
    blocked: [...new Set([...old.blocked, ...block])].filter((name) => !unblock.includes(name)),
    ...(flags.whenFull && { whenFull: flags.whenFull === "evict" ? "evict" : undefined }),
    ...(flags.placeLeader && { placeLeader: flags.placeLeader === "on" }),
    ...(flags.unlock && { unlockedUntil: new Date(Date.now() + dayMs).toISOString() }),
    ...(flags.lock && { unlockedUntil: undefined }),
  });
  await writeAgentConfig(file, config).catch((cause: unknown) => {
    throw new HsmError(
      "ERR_INVALID_CONFIG",
      `cannot write ${file}: ${reasonOf(cause)}; run this command as root, and check that the server's user owns the directory`,
      { cause },
    );
  });
  return config;
}

/** A limit below the streams' capacity, or above the disk's, would stop signing when the streams fill. */
async function checkStorage(
  { storage: old, storeDir }: AgentConfig,
  storage: number,
  state: AgentState | undefined,
): Promise<void> {
  const least = state?.capacity || old;
  if (storage < Math.min(least, old))
    refuse(`streams cannot shrink: specify a storage of at least ${Math.ceil(least / 2 ** 20)}MiB`);
  const disk = await statfs(storeDir).then(
    ({ blocks, bsize }) => blocks * bsize,
    () => Infinity,
  );
  if (storage > Math.max(disk, old))
    refuse(
      `the file system of ${storeDir} holds only ${Math.floor(disk / 2 ** 20)} MiB: enlarge it first`,
    );
}

async function whenApplied(dir: string, config: AgentConfig): Promise<AgentState | undefined> {
  printIfTerminal("waiting for the agent");
  return await poll(
    () => readAgentState(dir),
    (state) => state === undefined || state.settings === settingsDigest(config),
    { everyMs: 100, limitMs: applyMs },
  );
}
