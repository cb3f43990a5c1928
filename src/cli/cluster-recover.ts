/** @module `thsm cluster recover`: rebuilds THSM_KEY after the NATS store was lost or put back. */
import { existsSync } from "node:fs";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import type { Command } from "commander";
import type { RecoveredKeys } from "../audit/index.js";
import { HsmError, reasonOf } from "../errors.js";
import { readCluster } from "../identity/cluster.js";
import { LoginSettings } from "../identity/login-settings.js";
import { memberName } from "../identity/names.js";
import { readConfig } from "../identity/settings-file.js";
import { oneLine } from "../one-line.js";
import { keyLogName } from "../streams/key-log.js";
import { Matches } from "../validators.js";
import { print, type GlobalOptions } from "./context.js";
import { showProgress } from "./progress.js";

interface RecoverFlags {
  readonly dir?: string;
  readonly as?: readonly string[];
  readonly dryRun?: boolean;
}

class NamedLogin extends LoginSettings {
  @Matches(memberName) readonly name!: string;
}

export function addRecoverCommand(program: Command, cluster: Command): void {
  cluster
    .command("recover")
    .description("rebuild THSM_KEY on an empty or outdated NATS store")
    .argument("[sources...]", `each node's ${keyLogName}, or directories of thsm audit export`)
    .option(
      "--dir <dir>",
      "the cluster's directory, for its logins and a development cluster's key logs",
    )
    .option(
      "--as <file>",
      "an operator.toml or client.toml to log in with; may be repeated",
      (file: string, earlier: string[] | undefined) => [...(earlier ?? []), file],
    )
    .option("--dry-run", "show the result, and publish nothing")
    .addHelpText(
      "after",
      `
Stop all nodes and clients first. On an empty store, run thsm provision. The key logs hold no secret; give those of
all nodes, so that they check each other. The command only appends, and can be repeated (docs/recovery.md).

  scp n1.example.net:/var/lib/thsm/${keyLogName} n1.ndjson
  thsm cluster recover --dir ./cluster n1.ndjson n2.ndjson n3.ndjson
Exit code: 0 done, 3 done with warnings, 2 refused or failed.`,
    )
    .action(async (files: string[], flags: RecoverFlags) => {
      const recovered = await recoverCluster(files, flags);
      print(program.opts<GlobalOptions>(), recovered, describe(recovered, flags));
      if (recovered.warnings.length > 0) process.exitCode = 3;
    });
}

async function recoverCluster(
  files: readonly string[],
  { dir, as, dryRun = false }: RecoverFlags,
): Promise<RecoveredKeys> {
  const [login, ...more] = as ?? (dir === undefined ? [] : await loginsIn(dir));
  if (login === undefined) {
    const text =
      "no login: give --as with an operator.toml or a client.toml, or a --dir that holds one with its key";
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  const isDevelopment = dir !== undefined && existsSync(join(dir, "nodes"));
  const sources = files.length === 0 && isDevelopment ? await keyLogsIn(dir) : files;
  if (sources.length === 0) {
    const text = `no key log: copy ${keyLogName} from the data directory of each node and name the copies, or name an export`;
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  // The other commands of `thsm cluster` need neither module.
  const { recoverKeys } = await import("../audit/index.js");
  const { developmentHistory } = await import("./dev/history.js");
  const stopNats = isDevelopment ? await developmentHistory.wake(dir, login) : undefined;
  const progress = showProgress();
  try {
    return await recoverKeys({
      sources,
      logins: [login, ...more],
      isDryRun: dryRun,
      onProgress: (done, total) => progress.update(`published ${done} of ${total} messages`),
    });
  } finally {
    progress.end("ended");
    await stopNats?.();
  }
}

/** The configurations of active members whose login keys are here, operators first. */
async function loginsIn(dir: string): Promise<string[]> {
  const folders = await readdir(dir).catch((cause: unknown) => {
    throw new HsmError("ERR_INVALID_ARGUMENT", `cannot read ${dir}: ${reasonOf(cause)}`, { cause });
  });
  const logins: string[] = [];
  for (const role of ["operator", "client"] as const) {
    for (const file of folders.toSorted().map((folder) => join(dir, folder, `${role}.toml`))) {
      if (!existsSync(file)) continue;
      const { name, loginFile, cluster } = await readConfig(NamedLogin, file, true);
      const isActive = (await readCluster(cluster)).find(role, name)?.retired === false;
      if (isActive && existsSync(loginFile)) logins.push(file);
    }
  }
  return logins;
}

/** Retired nodes have no vote: one of them may be compromised. */
async function keyLogsIn(dir: string): Promise<string[]> {
  const { parties } = await readCluster(join(dir, "provisioner", "cluster.toml"));
  return parties
    .map(({ name }) => join(dir, "nodes", name, "data", keyLogName))
    .filter((file) => existsSync(file));
}

function describe(
  { sources, missing, published, keys, warnings }: RecoveredKeys,
  { dryRun }: RecoverFlags,
): string {
  const next = [
    "On each node that is stopped, or that refuses with ERR_AUDIT_MISMATCH, run:",
    "  systemctl stop thsm-node@node",
    "  runuser -u thsm-node -- thsm-node --config /etc/thsm/node.toml --accept-history",
    "  systemctl start thsm-node@node",
    "Then restart the daemons, and check thsm status.",
  ];
  const lines = [
    ...sources.map(({ name, messages }) => `${name}: ${messages} messages`),
    missing === 0
      ? "THSM_KEY lacks nothing, so nothing was published"
      : `THSM_KEY lacked ${missing} messages; ${published} were published`,
    ...keys.map(({ keyId, label, fate }) => `key ${label} (${keyId}): ${fate}`),
    ...warnings.map((text) => `WARNING ${text}`),
  ];
  return [...lines.map(oneLine), ...(dryRun === true ? [] : next)].join("\n");
}
