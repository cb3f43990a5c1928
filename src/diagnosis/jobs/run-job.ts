/** @module Runs a job with a user's rights. Root uses a child process, so that it never parses what NATS or that user sends. */
import { fork, type ChildProcess } from "node:child_process";
import { join } from "node:path";
import { HsmError } from "../../errors.js";
import { packageFolder } from "../../package.js";
import { harmlessEnvironment, type Owner } from "../../process/users.js";
import { UnseenStatusError } from "../cluster/status.js";
import { jobs, type JobFailure, type JobInput, type JobName, type JobResult } from "./jobs.js";

/** The first status of a cluster with tens of thousands of keys takes minutes. */
const limitsMs: Readonly<Record<JobName, number>> = {
  logins: 90_000,
  nodeShares: 1_800_000,
  publish: 30_000,
  tokenKeys: 1_800_000,
  zoneKeys: 40_000,
  status: 1_800_000,
};

const program = join(packageFolder, "dist/programs/diagnosis-child.js");
/** A start costs more than a job, so the process that has tried a user's logins also runs their next job. It ends with ours. */
const idle = new Map<string, ChildProcess>();

/** @throws what the job throws; HsmError `ERR_DEADLINE` if its process gives no answer */
export async function runJob<N extends JobName>(
  owner: Owner,
  name: N,
  input: JobInput<N>,
): Promise<JobResult<N>> {
  if (process.geteuid?.() !== 0 || owner.uid === 0) return await jobs[name](input);
  const user = JSON.stringify(owner);
  const spare = idle.get(user);
  idle.delete(user);
  const child =
    spare?.connected === true
      ? spare
      : fork(program, {
          execArgv: [],
          env: harmlessEnvironment(),
          stdio: ["ignore", "ignore", "ignore", "ipc"],
          // The user must not reach root's terminal.
          detached: true,
        });
  const limit = setTimeout(() => child.kill("SIGKILL"), limitsMs[name]);
  try {
    return await new Promise((resolve, reject) => {
      child.once("message", ({ result, failure }: { result: JobResult<N>; failure?: JobFailure }) =>
        failure === undefined ? resolve(result) : reject(errorOf(failure, owner)),
      );
      child.on("error", reject);
      child.once("exit", (code, signal) => {
        const text = `the check as ${owner.name} ended without a result (${signal ?? `exit code ${code}`})`;
        reject(new HsmError("ERR_DEADLINE", text));
      });
      child.send({ owner, name, input });
    });
  } finally {
    clearTimeout(limit);
    for (const handle of [child, child.channel]) handle?.unref();
    if (name === "logins") idle.set(user, child);
    else child.kill("SIGKILL");
  }
}

function errorOf(
  { code, message, isDenial, standing }: JobFailure,
  { name, isAuthor }: Owner,
): HsmError {
  if (standing !== undefined) return new UnseenStatusError(standing, new HsmError(code, message));
  if (!isDenial || isAuthor !== true) return new HsmError(code, message);
  const text = `${message}. Root acts as ${name}, who can modify or replace the configuration. Either make ${name} the owner of this member's files, or move them to a directory that only root can modify and make root their owner`;
  return new HsmError(code, text);
}
