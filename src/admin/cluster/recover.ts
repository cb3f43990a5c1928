/** @module Chooses the logins and key logs with which THSM_KEY is rebuilt, and rebuilds it. */
import { existsSync } from "node:fs";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import type { RecoveredKeys, RecoverOptions } from "../../audit/index.js";
import { HsmError } from "../../base/errors.js";
import { cannotRead } from "../../base/util/small-file.js";
import { readCluster } from "../../identity/cluster.js";
import { LoginSettings } from "../../identity/login-settings.js";
import { memberName } from "../../identity/names.js";
import { readConfig } from "../../identity/settings-file.js";
import { keyLogName } from "../../streams/files/key-log.js";
import { Matches } from "../../base/validation/validators.js";
import { actingFor, actingUser } from "../../base/process/service-user.js";
import { timeOf } from "../../base/util/time.js";
import { currentMembers, folders, isDevelopmentCluster } from "../dev/layout.js";
import { ownOperator } from "../../deployment/find-workstation.js";
import { installedConfig } from "../../deployment/layouts.js";
import { asOwner } from "../../base/process/users.js";

export interface RecoverFlags {
  readonly dir?: string;
  readonly as?: readonly string[];
  readonly omit?: string;
  readonly since?: string;
  readonly keep?: readonly string[];
  readonly dryRun?: boolean;
}

class NamedLogin extends LoginSettings {
  @Matches(memberName) readonly name!: string;
}

/** @throws HsmError `ERR_INVALID_ARGUMENT`, `ERR_UNTRUSTED_FILE`, and as `recoverKeys` */
export async function recoverCluster(
  files: readonly string[],
  { dir, as, dryRun = false, ...flags }: RecoverFlags,
  onProgress: (done: number, total: number) => void,
): Promise<RecoveredKeys> {
  const omission = omissionIn(flags);
  const [login, ...more] =
    as ??
    (dir === undefined
      ? [ownOperator() ?? installedConfig("client") ?? []].flat()
      : await loginsIn(dir));
  if (login === undefined) {
    const text =
      "no login: specify an operator.toml or client.toml with --as, or a --dir that contains one together with its login key";
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  actingFor(login, ...more);
  const isDevelopment = dir !== undefined && isDevelopmentCluster(dir);
  const sources = files.length === 0 && isDevelopment ? await keyLogsIn(dir) : files;
  if (sources.length === 0) {
    const text = `no key log: copy ${keyLogName} from the data directory of each node and specify the copies, or specify an export directory`;
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  // The other commands of `thsm cluster` need neither module.
  const { recoverKeys } = await import("../../audit/index.js");
  const { ensureNats } = await import("../dev/cluster.js");
  const stopNats = isDevelopment ? await ensureNats(dir, login) : undefined;
  try {
    return await recoverKeys({
      sources,
      logins: [login, ...more],
      ...omission,
      isDryRun: dryRun,
      onProgress,
    });
  } finally {
    await stopNats?.();
  }
}

export function omissionIn({ omit, since, keep = [] }: RecoverFlags): Pick<RecoverOptions, "omit"> {
  if (omit === undefined && since === undefined && keep.length === 0) return {};
  if (omit === undefined || since === undefined) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      "--omit and --since must be specified together, and --keep needs both",
    );
  }
  return { omit: { client: omit, since: new Date(timeOf(since)), keep } };
}

/** The configurations of active members whose login keys are here, operators first. */
async function loginsIn(dir: string): Promise<string[]> {
  const entries = await readdir(dir).catch(cannotRead(dir));
  const logins: string[] = [];
  for (const role of ["operator", "client"] as const) {
    for (const file of entries.toSorted().map((folder) => join(dir, folder, `${role}.toml`))) {
      if (existsSync(file) && (await canLogIn(role, file))) logins.push(file);
    }
  }
  return logins;
}

async function canLogIn(role: "operator" | "client", file: string): Promise<boolean> {
  return await asOwner(actingUser(file), async () => {
    const { name, loginFile, cluster } = await readConfig(NamedLogin, file, true);
    return (
      (await readCluster(cluster)).find(role, name)?.retired === false && existsSync(loginFile)
    );
  });
}

/** Retired nodes have no vote: one of them may be compromised. */
async function keyLogsIn(dir: string): Promise<string[]> {
  const { parties } = await currentMembers(dir);
  return parties
    .map(({ name }) => join(dir, folders.node(name), "data", keyLogName))
    .filter((file) => existsSync(file));
}
