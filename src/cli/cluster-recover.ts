/**
 * `thsm cluster recover`: rebuilds THSM_KEY after the NATS store was lost or restored from an older copy.
 *
 * @module
 */
import { join } from "node:path";
import type { RecoveredKeys } from "../audit/index.js";
import { oneLine } from "../base/util/one-line.js";
import { keyLogName } from "../streams/files/key-log.js";
import { type RecoverFlags, recoverCluster } from "../admin/cluster/recover.js";
import { collect } from "./parse.js";
import { isDevelopmentCluster } from "../admin/dev/layout.js";
import { command, type Row } from "./row.js";
import { listFlag } from "./flags.js";
import { warnOfUnusedFlag } from "./flag-checks.js";

export const clusterRecover: Row = command({
  description: "rebuild THSM_KEY on an empty or outdated NATS store",
  args: {
    "[sources...]": `the key log (${keyLogName}) of each node, or directories written by 'thsm audit export'`,
  },
  flags: {
    "--dir <dir>":
      "use the logins in this directory, and also the key logs of a development cluster",
    "--as <file>": {
      help: "log in with this operator.toml or client.toml (repeatable)",
      parse: collect,
    },
    "--omit <client>": {
      help: "leave out the keys and objects that this retired client has created since --since",
      repeated: "refuse",
    },
    "--since <time>": "with --omit: when the flood began, such as 2026-03-01T12:00:00Z",
    "--keep <keyid>": listFlag("with --omit: keep all events of this key (repeatable)"),
    "--dry-run": "show the result without publishing anything",
  },
  help: `
Stop all nodes and clients first. If the store is empty, run 'thsm cluster
provision' before this command. Specify the key logs of all nodes, so that the
command can check them against each other. Key logs contain no secrets. The
command only appends to THSM_KEY, and you can safely repeat it. See
docs/repair/recovery.md.

Use --omit if a compromised client has created so many keys or objects that the
members cannot replay THSM_KEY. The client may also have flooded older keys with
messages. For each such key, the command keeps 5000 of them and drops the rest.
It names every activated key that is affected: check that list with --dry-run
first. With --omit, the store must be empty. No share is erased.

Example:
  scp n1.example.net:/var/lib/thsm/${keyLogName} n1.ndjson
  thsm cluster recover --as /etc/thsm/operator.toml \\
    n1.ndjson n2.ndjson n3.ndjson`,
  exitCodes: { 3: "success with warnings" },
  async run({ sources, ...flags }, { progress }) {
    if (flags.dir !== undefined && flags.as !== undefined && !isDevelopmentCluster(flags.dir))
      warnOfUnusedFlag("--dir", "with --as, except for a development cluster");
    const value = await recoverCluster(sources, flags, (done, total) =>
      progress(`published ${done} of ${total} messages`),
    );
    return { value, text: describe(value, flags), isClean: value.warnings.length === 0 };
  },
});

/** A development cluster has no systemd units and no system users. */
export function stepsAfterRecovery(dir: string | undefined): string[] {
  if (dir !== undefined && isDevelopmentCluster(dir)) {
    return [
      "For each node that is stopped, or that refuses with ERR_AUDIT_MISMATCH, run:",
      `  thsm dev stop-node NODE --dir ${dir}`,
      `  thsm-node --config ${join(dir, "nodes", "NODE", "node.toml")} --accept-history`,
      `Then run thsm dev up --dir ${dir}, and check thsm status.`,
    ];
  }
  return [
    "On each node that is stopped, or that refuses with ERR_AUDIT_MISMATCH, run:",
    "  systemctl stop thsm-node@node",
    "  thsm-node --config /etc/thsm/node.toml --accept-history",
    "  systemctl start thsm-node@node",
    "Then restart the daemons, and check thsm status.",
  ];
}

function describe(
  { sources, missing, published, keys, warnings }: RecoveredKeys,
  { dir, dryRun }: RecoverFlags,
): string {
  const lines = [
    ...sources.map(({ name, messages }) => `${name}: ${messages} messages`),
    missing === 0
      ? "THSM_KEY is complete, so nothing was published"
      : `THSM_KEY was missing ${missing} messages; ${published} were published`,
    ...keys.map(({ keyId, label, fate }) => `key ${label} (${keyId}): ${fate}`),
    ...warnings.map((text) => `WARNING ${text}`),
  ];
  return [...lines.map(oneLine), ...(dryRun === true ? [] : stepsAfterRecovery(dir))].join("\n");
}
