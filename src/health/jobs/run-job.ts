/** @module Runs a job with a user's rights. Root uses a child process, so that it opens none of that user's files. */
import { fork } from "node:child_process";
import { join } from "node:path";
import { HsmError } from "../../base/errors.js";
import { packageFolder } from "../../base/package.js";
import { showingLongWait } from "../../base/process/long-wait.js";
import { harmlessEnvironment, type Owner } from "../../base/process/users.js";
import { UnseenStatusError } from "../cluster/status.js";
import { DoctorRun, type Results } from "../host/doctor-run.js";
import { jobs, type Job, type JobFailure, type JobOutcome } from "./jobs.js";
import { Peer, type Message } from "./peer.js";

const program = join(packageFolder, "dist/programs/diagnosis-child.js");
/**
 * A user can stop its process, or make it wait for a pipe. A host must still publish its report within three minutes. A
 * job outside the doctor's checks, such as the first status of a cluster with tens of thousands of keys, takes longest.
 */
const limitsMs = { light: 110_000, thorough: 300_000, other: 1_800_000 };
/** A start costs more than most jobs, so a process waits this long for its user's next one. */
const idleMs = 5000;

interface Worker {
  readonly peer: Peer;
  readonly end: () => void;
}

const workers = new Map<string, Worker>();
/** The users who have let a job of this run time out. They must not use up the time of the others. */
const overdue = new WeakMap<Results, Set<number>>();

/**
 * `checks` gets the job's findings.
 * @throws what the job throws; HsmError `ERR_DEADLINE` if its process gives no answer
 */
export function runJob<Input, Result>(
  user: Owner,
  job: Job<Input, Result>,
  input: Input,
  checks?: DoctorRun,
): Promise<Result> {
  const running = runAs(user, job, input, checks);
  // The jobs outside the doctor's checks are those that read all keys.
  return checks === undefined ? showingLongWait(running) : running;
}

async function runAs<Input, Result>(
  user: Owner,
  job: Job<Input, Result>,
  input: Input,
  checks: DoctorRun | undefined,
): Promise<Result> {
  const run = checks ?? new DoctorRun();
  if (process.geteuid?.() !== 0 || user.uid === 0) return await job(input, run);
  const name = Object.keys(jobs).find((one) => jobs[one] === job);
  const { uid, gid, groups } = user;
  const late = overdue.getOrInsert(run.results, new Set());
  if (late.has(uid))
    throw new HsmError("ERR_DEADLINE", `an earlier check as ${user.name} did not finish`);
  const { peer, end } = workers.getOrInsertComputed(JSON.stringify({ uid, gid, groups }), start);
  const limit = setTimeout(
    () => {
      late.add(uid);
      end();
    },
    limitsMs[run.isLight ? "light" : checks ? "thorough" : "other"],
  );
  try {
    const request = { name, input, purpose: run.purpose, part: run.part };
    const { result, failure, results } = await peer.call<JobOutcome<Result>>(request);
    run.merge(results);
    if (failure !== undefined) throw errorOf(failure, user);
    return result;
  } finally {
    clearTimeout(limit);
    setTimeout(() => peer.isIdle && end(), idleMs).unref();
  }
}

/** Only the deadline of a job keeps this process alive. The child ends with it. */
function start(credentials: string): Worker {
  const child = fork(program, [credentials], {
    execArgv: [],
    env: harmlessEnvironment(),
    serialization: "advanced",
    stdio: ["ignore", "ignore", "ignore", "ipc"],
    // The user must not reach root's terminal.
    detached: true,
  });
  const peer = new Peer((message) => child.send(message));
  // If this process has since become another user, kill() fails and emits "error". The child then ends at the disconnect.
  const end = (): void => {
    if (workers.get(credentials)?.peer !== peer) return;
    workers.delete(credentials);
    child.kill("SIGKILL");
    if (child.connected) child.disconnect();
    peer.end(new HsmError("ERR_DEADLINE", "its process was killed, or gave no result in time"));
  };
  child.on("message", (message: Message) => peer.receive(message));
  child.on("error", end).on("exit", end).unref();
  child.channel?.unref();
  return { peer, end };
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
