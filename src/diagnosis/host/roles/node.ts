/** @module A node's own machine: its data directory, its process, and why it does not run. */
import { existsSync } from "node:fs";
import { isLocked } from "../../../identity/process-lock.js";
import { confirmCommand } from "../../../approvals/requests.js";
import { sealDropIn } from "../../../deployment/layouts.js";
import { edit, shellQuote } from "../fix-commands.js";
import { checkDirectory, checkContents } from "../files/directories.js";
import { checkLogin, type Member } from "./member.js";
import { asOwner } from "../../../process/users.js";
import { findLockHolder } from "../services/processes.js";
import { runNodeCheck } from "../services/programs.js";
import type { DoctorRun } from "../doctor-run.js";
import { eventsOf, noteProblems, readLog } from "../services/service-log.js";
import {
  applyCommand,
  findFrozen,
  lastFailureOf,
  checkRunningService,
  checkChangedFiles,
  reportDown,
  sandboxOf,
  type Service,
  needsCheck,
} from "../services/service.js";
import { reportHalted } from "../cluster-view.js";
import { join } from "node:path";
import { listSegments } from "../../../streams/files/journal-segments.js";
import { isMissing } from "../../../identity/secret-file.js";

/** The default of `timeoutMs` in client.toml. */
const clientTimeoutMs = 25_000;
/** By then, a new node has created its journal. */
const journalMs = 60_000;

export async function checkNode(
  run: DoctorRun,
  member: Member,
  dataDir: string,
  service: Service,
): Promise<void> {
  const { path, file, owner, login } = member;
  const name = file.name ?? "";
  const isWritable = await run.passes(dataDir, async () => {
    const directory = { path: dataDir, setting: "dataDir", isCreated: true };
    await checkDirectory(run, owner, { ...directory, service: sandboxOf(service) });
    await checkContents(run, owner, dataDir);
  });
  if (login?.cluster.isProduction === true && file.identityFile !== undefined)
    run.note(
      `any copy of ${file.identityFile} compromises node ${name}: see docs/install/upgrade.md, “Move each node's identity”`,
    );
  run.recordCheck(`whether node ${name} is running`);
  // The lock also shows a node that runs in a container.
  const isHeld = await asOwner(owner, () => isLocked(dataDir)).catch(
    () => existsSync(dataDir) && undefined,
  );
  const isBlocked = service.running.length === 0 && (await findLockHolder(run, owner, dataDir));
  const isRunning = (isHeld === true && !isBlocked) || service.running.length > 0;
  let journaled: number | undefined;
  let isValid = login !== undefined && isWritable;
  if (isValid && (await needsCheck(run, service, [path, file.identityFile ?? path]))) {
    isValid = await run.passes(`the files of node ${name}`, async () => {
      await run.withRestart(applyCommand(service, owner), async () => {
        journaled = await asOwner(owner, () =>
          runNodeCheck(run, path, name, !isRunning && !run.isLight),
        );
      });
    });
    const { maxRequestLifetimeMs = Infinity } = file;
    if (maxRequestLifetimeMs < clientTimeoutMs) {
      isValid = false;
      const text = `${path} has maxRequestLifetimeMs = ${maxRequestLifetimeMs}, so node ${name} refuses the requests of clients with the default timeout of ${clientTimeoutMs} ms: remove the setting`;
      run.reportWithRestart("SETTING_WRONG", text, edit(path), applyCommand(service, owner));
    }
  }
  const { isConnected, published = 0 } = await checkLogin(run, member);
  const failure = await lastFailureOf(service, owner);
  const isBehind = journaled !== undefined && published > journaled;
  if (run.has("NODE_DATA", path)) return;
  if (isBehind) {
    // An old copy also lacks the newer shares, and a redeal would not fix the cause.
    run.withdraw("KEY_SHARES", path);
    const text = `node ${name} is behind: the streams have its message ${published}, but the journal in ${dataDir} ends at message ${journaled}. If the directory is restored from a copy or not mounted, put the original disk back. Otherwise start the node, and confirm its state if it asks for that (docs/repair/troubleshooting.md, “A node has lost files”)`;
    run.report("NODE_DATA", text, `${confirmCommand} --config ${shellQuote(path)}`, path);
  } else if (!isRunning || (failure !== undefined && service.running.length > 0)) {
    // If systemd cannot decrypt the credential, the node never runs, and leaves no error.
    if (failure === undefined && service.unit !== undefined && existsSync(sealDropIn(service.unit)))
      run.note(`node ${name} is sealed: if it does not start, run thsm node seal --check`);
    const state = `node ${name} ${isRunning ? "exits after each start" : "is not running"}`;
    reportDown(run.of("nodeProcess"), service, owner, state, failure, !isValid || isBlocked, name);
  } else if (!findFrozen(run.of("nodeProcess"), service)) {
    await checkProcess(run, member, dataDir, service, {
      isHeld,
      isUsable: isValid && isConnected,
    });
  }
}

async function checkProcess(
  run: DoctorRun,
  { path, file, owner }: Member,
  dataDir: string,
  service: Service,
  { isHeld, isUsable }: { readonly isHeld: boolean | undefined; readonly isUsable: boolean },
): Promise<void> {
  const [first, ...others] = service.running;
  if (first === undefined) return;
  const { pid, startedMs } = first;
  await checkRunningService(run, service, owner);
  for (const other of others) {
    const text = `processes ${pid} and ${other.pid} both run as node ${file.name}, which must never happen`;
    run.report("NODE_TWICE", text, `kill ${other.pid}`);
  }
  const events =
    run.isLight && isHeld !== false ? [] : eventsOf(await readLog(service.unit, pid), startedMs);
  noteProblems(run, service.program, events);
  const history = events.findLast(({ event }) => /^history-(broken|is-whole)/.test(event));
  const journal = join(dataDir, "journal");
  const isEmpty =
    (
      await asOwner(owner, () => listSegments(journal)).catch((error: unknown) =>
        isMissing(error) ? [] : undefined,
      )
    )?.length === 0;
  if (isEmpty && isHeld === true && Date.now() - startedMs > journalMs) {
    const text = `node ${file.name} runs, but its files in ${journal} are gone: put them back before you restart it (docs/repair/troubleshooting.md, “A node has lost files”)`;
    run.report("NODE_DATA", text, `ls -la ${shellQuote(journal)}`, journal);
  }
  // The node's heartbeats tell the status.
  if (history?.event === "history-broken" && !run.isLight)
    reportHalted(run, file.name ?? "", `node ${file.name} refuses to sign: ${history.text}`);
  const isServing = isHeld === false && events.some(({ event }) => event === "serving");
  // A node that was just starting has taken the lock since the first look.
  if (isServing && !(await asOwner(owner, () => isLocked(dataDir)).catch(() => false))) {
    const text = `node ${file.name} (process ${pid}) does not hold the lock in ${dataDir}: the directory was emptied, replaced or unmounted, or dataDir was changed. Do not restart the node before the original is back, because its shares may now exist only in its memory`;
    run.report(
      "NODE_DATA",
      text,
      `findmnt -T ${shellQuote(dataDir)} && ls -la ${shellQuote(dataDir)}`,
      path,
    );
  } else {
    await checkChangedFiles(run, service, owner, [path, file.cluster, file.loginFile], isUsable);
  }
}
