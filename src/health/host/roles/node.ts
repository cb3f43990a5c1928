/** @module A node's own machine: its data directory, and why it does not run. */
import { existsSync } from "node:fs";
import { lstat } from "node:fs/promises";
import { join } from "node:path";
import { confirmCommand } from "../../../identity/approvals/requests.js";
import { ClientConfig } from "../../../client/config.js";
import { sealDropIn } from "../../../deployment/layouts.js";
import type { ErrorDetail } from "../../../base/errors.js";
import { isLocked } from "../../../identity/process-lock.js";
import { isMissing } from "../../../identity/secret-file.js";
import { readNodeConfig, type NodeConfig } from "../../../node/config.js";
import { listSegments } from "../../../streams/files/journal-segments.js";
import { remedy } from "../../remedies.js";
import type { DoctorRun } from "../doctor-run.js";
import { checkContents, checkDirectory } from "../files/directories.js";
import { edit, shellQuote } from "../fix-commands.js";
import { checkLogins } from "../nats/servers.js";
import { runOwnCheck } from "../services/programs.js";
import {
  checkChangedFiles,
  checkLocks,
  needsCheck,
  readLastError,
  restartOf,
  type Outage,
  type Service,
} from "../services/service.js";
import { checkMember, type MemberSettings } from "./member.js";

/** What `thsm-node --check --json` prints. */
interface NodeVerdict {
  readonly journalEnd?: number;
  readonly code?: string;
  readonly text: string;
  readonly cause?: ErrorDetail["kind"];
}

/** By then, a node has taken its lock, and created its journal. */
const startMs = 60_000;
const lostFiles = "docs/repair/troubleshooting.md, “A node has lost files”";

export async function checkNode(
  run: DoctorRun,
  settings: MemberSettings,
  service: Service,
): Promise<{ outage?: Outage }> {
  const {
    configFile: path,
    unit,
    running: [first],
  } = service;
  const config = await run.load(path, readNodeConfig);
  if (config === undefined) return {};
  const { name, dataDir, identityFile, maxRequestLifetimeMs } = config;
  const isGone = (file: string): Promise<boolean> =>
    lstat(join(dataDir, file)).then(() => false, isMissing);
  // An interrupted sealing leaves only the next secret, with which the node starts.
  if (identityFile === undefined && (await isGone("secret")) && (await isGone("secret.next"))) {
    reportLostSecret(
      run,
      name,
      `${join(dataDir, "secret")} is missing, or its disk is not mounted`,
    );
    return {};
  }
  // A node writes the keys of its vault again when it starts.
  const login = await checkMember(
    run,
    path,
    settings,
    service,
    identityFile ? undefined : restartOf(service),
  );
  const isWritable = await run.passes(dataDir, async () => {
    await checkDirectory(run, { path: dataDir, setting: "dataDir", isCreated: true, service });
    await checkContents(run, dataDir);
  });
  if (login?.cluster.isProduction === true && identityFile !== undefined)
    run.note(
      `any copy of ${identityFile} compromises node ${name}: see docs/install/upgrade.md, “Move each node's identity”`,
    );
  if (maxRequestLifetimeMs < new ClientConfig().timeoutMs) {
    const text = `${path} has maxRequestLifetimeMs = ${maxRequestLifetimeMs}, so node ${name} refuses the requests of clients with the default timeout: remove the setting`;
    run.report("SETTING_WRONG", text, edit(path));
  }

  run.recordCheck(`whether node ${name} is running`);
  if (first === undefined) await checkLocks(run, dataDir);
  // The lock also shows a node that runs in a container.
  const isHeld = await isLocked(dataDir).catch(() => false);
  const isRunning = isHeld || first !== undefined;
  let verdict: NodeVerdict | undefined;
  if (login && isWritable && (await needsCheck(run, service, [path, identityFile ?? path]))) {
    const flag = isRunning || run.isLight ? "--check-files" : "--check";
    verdict = await run.check(`the files of node ${name}`, () =>
      runOwnCheck<NodeVerdict>(run, "thsm-node", path, flag),
    );
  }
  if (verdict?.code !== undefined) reportVerdict(run, path, name, verdict);
  const { isConnected, published = 0 } = await checkLogins(run, login);
  if (published > (verdict?.journalEnd ?? Infinity)) {
    const text = `node ${name} is behind: the streams have its message ${published}, but the journal in ${dataDir} ends at message ${verdict?.journalEnd}. If the directory is restored from a copy or not mounted, put the original disk back. Otherwise start the node, and confirm its state if it asks for that (${lostFiles})`;
    run.report("NODE_DATA", text, `${confirmCommand} --config ${shellQuote(path)}`, name);
  }
  if (isWritable && Date.now() - (first?.startedMs ?? Infinity) > startMs)
    await checkOpenFiles(run, config, isHeld);
  if (run.has("NODE_DATA", name)) return {};

  const lastError = await readLastError("thsm-node", service);
  if (isRunning && (lastError === undefined || first === undefined)) {
    await checkChangedFiles(run, service, [path, config.cluster, config.loginFile], isConnected);
    return {};
  }
  // If systemd cannot decrypt the credential, the node never runs, and leaves no error.
  if (lastError === undefined && unit !== undefined && existsSync(sealDropIn(`${unit}.service`)))
    run.note(`node ${name} is sealed: if it does not start, run thsm node seal --check`);
  return {
    outage: {
      text: `node ${name} ${isRunning ? "exits after each start" : "is not running"}`,
      lastError,
    },
  };
}

function reportVerdict(
  run: DoctorRun,
  path: string,
  name: string,
  { code, text, cause }: NodeVerdict,
): void {
  const message = `node ${name}: ${text} (${code})`;
  const config = `--config ${shellQuote(path)}`;
  if (cause === "secret-lost") reportLostSecret(run, name, text);
  else if (cause === "no-arithmetic")
    run.report("PROGRAM_UNREADABLE", message, "apt-get install --reinstall threshold-hsm");
  else if (cause === "unseal-failed")
    run.report("NODE_DATA", message, `thsm node seal --check ${config}`, name);
  else if (cause === "state-unconfirmed")
    run.report("NODE_DATA", `${message}. See ${lostFiles}`, `${confirmCommand} ${config}`, name);
  else if (code === "ERR_JOURNAL")
    run.report(
      "NODE_DATA",
      `${message}. See ${lostFiles}`,
      "thsm status    # A damaged journal does not stop the node",
      name,
    );
  else if (code === "ERR_INVALID_KEY_SHARE")
    run.report(
      "KEY_SHARES",
      message,
      "thsm status    # If you still have the files, put them back. Restart the node only if the status still warns then. Otherwise run thsm key redeal as docs/keys/keys.md, “Replace a lost share”, describes if the key can sign, or restore it (docs/keys/backup.md) if too few shares are left",
    );
  else if (code === "ERR_UNTRUSTED_FILE")
    run.report(
      cause === "file-owner" ? "FILE_OWNER" : "FILE_MODE",
      message,
      "thsm doctor    # after the correction that the text names",
    );
  else run.report("SETTING_WRONG", message, edit(path));
}

function reportLostSecret(run: DoctorRun, name: string, fault: string): void {
  const text = `${fault}. Without that file, node ${name} loses its shares when it stops, so do not restart it. Put the file back if you can. Otherwise replace the node (docs/operate/members.md, “Replace a node”)`;
  run.report("NODE_DATA", text, remedy("replaceNode", { NODE: name }), name);
}

/** A running node keeps using files that have been removed. */
async function checkOpenFiles(
  run: DoctorRun,
  { name, dataDir }: NodeConfig,
  isHeld: boolean,
): Promise<void> {
  const segments = await listSegments(join(dataDir, "journal")).catch(() => []);
  if (isHeld && segments.length > 0) return;
  const text = `node ${name} runs, but its ${isHeld ? "journal" : "lock"} in ${dataDir} is gone: the directory was emptied, replaced or unmounted, or dataDir was changed. Do not restart the node before the original is back, because its shares may now exist only in its memory (${lostFiles})`;
  run.report(
    "NODE_DATA",
    text,
    `findmnt -T ${shellQuote(dataDir)} && ls -la ${shellQuote(dataDir)}`,
    name,
  );
}
