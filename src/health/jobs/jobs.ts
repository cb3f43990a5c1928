/** @module Everything that root does with another user's rights. Inputs and results are plain data, apart from functions in an input. */
import { asHsmError, describeError, isDenial, type HsmError } from "../../base/errors.js";
import type { TokenKey } from "../../knot/fit.js";
import type { SavedKey } from "../../knot/shred.js";
import { readStatus, UnseenStatusError } from "../cluster/status.js";
import type { Standing } from "../cluster/types.js";
import type { PartName } from "../faults.js";
import { DoctorRun, type Purpose, type Results } from "../host/doctor-run.js";
import { identifyConfig } from "../host/files/config-kinds.js";
import { trySigning } from "../host/roles/client.js";
import { checkDaemon } from "../host/roles/daemon.js";
import { checkRole } from "../host/roles/role.js";
import { checkServer } from "../host/roles/server.js";
import { checkPlan } from "../host/roles/workstation.js";
import { readOpenDnssec } from "../host/token/applications.js";
import { exportSettings } from "../host/token/knot-settings.js";
import { checkApplication } from "../host/token/login.js";
import { checkModuleConfig } from "../host/token/module-config.js";
import { testPin } from "../host/token/pin.js";
import { askBind } from "../host/zones/bind-zones.js";
import { checkKnot, readApexes } from "../host/zones/knot-zones.js";
import { readLogFiles } from "../host/zones/signer-log.js";
import { checkZones, readWatch } from "../host/zones/zones.js";
import { listNodeShares } from "./node-shares.js";
import { publishOwnReport } from "./publish.js";

export type Job<Input, Result> = (input: Input, run: DoctorRun) => Promise<Result>;

/** The other jobs start faster without the client. */
export async function readTokenKeys(configFile: string): Promise<TokenKey[]> {
  return await (await import("./token-keys.js")).listTokenKeys(configFile);
}

export async function readSavedKeys(configFile: string): Promise<SavedKey[]> {
  return await (await import("./token-keys.js")).listSavedKeys(configFile);
}

export const jobs: Readonly<Record<string, Job<never, unknown>>> = {
  askBind,
  checkApplication,
  checkDaemon,
  checkKnot,
  checkModuleConfig,
  checkPlan,
  checkRole,
  checkServer,
  checkZones,
  exportSettings,
  identifyConfig,
  listNodeShares,
  publishOwnReport,
  readApexes,
  readLogFiles,
  readOpenDnssec,
  readSavedKeys,
  readStatus,
  readTokenKeys,
  readWatch,
  testPin,
  trySigning,
};

interface JobRequest {
  readonly name: string | undefined;
  readonly input: never;
  readonly purpose: Purpose;
  readonly part: PartName;
}

export interface JobFailure extends Pick<HsmError, "code" | "message"> {
  readonly isDenial: boolean;
  /** Of an `UnseenStatusError`. */
  readonly standing: Standing | undefined;
}

export interface JobOutcome<Result> {
  readonly result: Result;
  readonly failure?: JobFailure;
  readonly results: Results;
}

/** A job that fails keeps the findings that it has made until then. */
export async function serveJob(request: JobRequest): Promise<JobOutcome<unknown>> {
  const run = new DoctorRun(request.purpose, request.part);
  const { results } = run;
  try {
    const job = jobs[request.name ?? ""];
    if (job === undefined) throw new Error("the programs have just been upgraded: try again");
    return { result: await job(request.input, run), results };
  } catch (error) {
    const { code, message } = asHsmError(error, "ERR_INTERNAL", describeError(error));
    const standing = error instanceof UnseenStatusError ? error.standing : undefined;
    const failure = { code, message, isDenial: isDenial(error), standing };
    return { result: undefined, failure, results };
  }
}
