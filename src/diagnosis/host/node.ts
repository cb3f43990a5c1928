/** @module A node's own machine: its data directory, its process, and why it does not run. */
import { existsSync } from "node:fs";
import type { NatsConnection } from "nats";
import { unlessRefused } from "../../errors.js";
import { confirmCommand } from "../../identity/confirmation-console.js";
import { isLocked } from "../../identity/process-lock.js";
import { verifyMessage } from "../../streams/envelope.js";
import { StreamReader } from "../../streams/read.js";
import { streamNames } from "../../streams/subjects.js";
import { parseJson } from "../../validation/validate.js";
import { edit, shellQuote } from "./fix-commands.js";
import { checkDirectory, checkContents } from "./directories.js";
import { checkLogin, type Member } from "./member.js";
import { asOwner } from "../../process/users.js";
import { findLockHolder } from "./processes.js";
import { runNodeCheck } from "./programs.js";
import type { DoctorRun } from "./doctor-run.js";
import type { Login } from "./servers.js";
import { eventsOf, noteProblems, readLog } from "./service-log.js";
import {
  applyCommand,
  findFrozen,
  lastFailureOf,
  checkRunningService,
  checkChangedFiles,
  reportDown,
  sandboxOf,
  type Service,
} from "./service.js";
import { findLostStore, storeHint } from "./streams.js";

/** The default of `timeoutMs` in client.toml. */
const clientTimeoutMs = 25_000;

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
  run.recordCheck(`whether node ${name} is running`);
  // The lock also shows a node that runs in a container.
  const isHeld = await asOwner(owner, () => isLocked(dataDir)).catch(
    () => existsSync(dataDir) && undefined,
  );
  const isBlocked = service.running.length === 0 && (await findLockHolder(run, owner, dataDir));
  const isRunning = (isHeld === true && !isBlocked) || service.running.length > 0;
  let journaled: number | undefined;
  let isValid = false;
  if (login !== undefined && isWritable) {
    isValid = await run.passes(`the files of node ${name}`, async () => {
      await run.withRestart(applyCommand(service, owner), async () => {
        journaled = await asOwner(owner, () => runNodeCheck(run, path, name, !isRunning));
      });
    });
    const { maxRequestLifetimeMs = Infinity } = file;
    if (maxRequestLifetimeMs < clientTimeoutMs) {
      isValid = false;
      const text = `${path} has maxRequestLifetimeMs = ${maxRequestLifetimeMs}, so node ${name} refuses the requests of clients with the default timeout of ${clientTimeoutMs} ms: remove the setting`;
      run.reportWithRestart("SETTING_WRONG", text, edit(path), applyCommand(service, owner));
    }
  }
  let published = 0;
  const isConnected = await checkLogin(run, member, async (connection) => {
    if (login !== undefined && journaled !== undefined)
      published = await newestNumber(login, connection);
  });
  const failure = await lastFailureOf(service, owner);
  const isBehind = journaled !== undefined && published > journaled;
  if (run.has("NODE_DATA", path)) return;
  if (isBehind) {
    // An old copy also lacks the newer shares, and a redeal would not fix the cause.
    run.withdraw("KEY_SHARES", path);
    const text = `node ${name} is behind: the streams have its message ${published}, but the journal in ${dataDir} ends at message ${journaled}. If the directory is restored from a copy or not mounted, put the original disk back. Otherwise start the node, and confirm its state if it asks for that (docs/troubleshooting.md, “A node has lost files”)`;
    run.report("NODE_DATA", text, `${confirmCommand} --config ${shellQuote(path)}`, path);
  } else if (!isRunning || (failure !== undefined && service.running.length > 0)) {
    const state = `node ${name} ${isRunning ? "exits after each start" : "is not running"}`;
    reportDown(run, service, owner, state, failure, !isValid || isBlocked, name);
  } else if (!findFrozen(run, service)) {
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
  await checkRunningService(run, service);
  for (const other of others) {
    const text = `processes ${pid} and ${other.pid} both run as node ${file.name}, which must never happen`;
    run.report("NODE_TWICE", text, `kill ${other.pid}`);
  }
  const events = eventsOf(await readLog(service.unit, pid), startedMs);
  noteProblems(run, service.program, events);
  const history = events.findLast(({ event }) => /^history-(broken|is-whole)/.test(event));
  if (history?.event === "history-broken" && !findLostStore(run, file.name ?? "", history.text)) {
    const text = `node ${file.name} refuses to sign: ${history.text} (docs/incidents.md, “The audit log was altered”)${storeHint(history.text)}`;
    run.report("NODE_REFUSES", text, "thsm audit verify    # as the auditor", file.name);
  }
  if (isHeld === false && events.some(({ event }) => event === "serving")) {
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

/** The number of the node's newest message on the streams, which its journal must have too. */
async function newestNumber({ name, cluster }: Login, connection: NatsConnection): Promise<number> {
  const reader = new StreamReader(connection);
  const newest = await Promise.allSettled([
    reader.last(streamNames.shares, `thsm.v1.share.${name}.>`),
    reader.last(streamNames.audit, `thsm.v1.audit.node.${name}`),
    reader.last(streamNames.audit, `thsm.v1.audit.node.${name}.>`),
  ]);
  const numbers = newest.map((answer) => {
    const message = answer.status === "fulfilled" ? answer.value : undefined;
    // A forged message on these subjects must not lead to advice to replace the node.
    if (!message || unlessRefused(() => verifyMessage(cluster, message))?.name !== name) return 0;
    const body = parseJson(message.payload);
    return body instanceof Object && "n" in body && typeof body.n === "number" ? body.n : 0;
  });
  return Math.max(...numbers);
}
