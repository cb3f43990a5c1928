/** @module The audit's worker thread, which verifies message signatures and recombines shares. */
import { openKey, type PublicRecord, type ThresholdKey } from "../../scheme/index.js";
import { verifyClaims } from "./claims.js";
import { judgeAll, type SigningAssessment } from "../../keys/evidence/recombine.js";
import type { SigningJob } from "../../keys/evidence/signing-job.js";

export type ArithmeticTask =
  | {
      readonly type: "verify";
      readonly identities: readonly string[];
      readonly packed: Uint8Array;
    }
  | {
      readonly type: "judge";
      readonly records: ReadonlyMap<number, PublicRecord>;
      readonly jobs: readonly (Omit<SigningJob, "key"> & { readonly key: number })[];
    };

/** Cached, because a dealing's precomputation is keyed by its key object. */
const known = new Map<number, ThresholdKey>();
const maxKnown = 1024;

export function runTask(task: ArithmeticTask): boolean[] | SigningAssessment[] {
  if (task.type === "verify") return verifyClaims(task.identities, task.packed);
  const { records, jobs } = task;
  return judgeAll(jobs.map((job) => ({ ...job, key: keyOf(job.key, records) })));
}

function keyOf(number: number, records: ReadonlyMap<number, PublicRecord>): ThresholdKey {
  const present = known.get(number);
  if (present !== undefined) return present;
  const record = records.get(number);
  if (record === undefined) throw new RangeError(`no key ${number}`);
  if (known.size >= maxKnown) known.clear();
  const key = openKey(record);
  known.set(number, key);
  return key;
}
