/** @module After a command has failed to reach the cluster, the doctor's checks name the cause. */
import { installedRoleOf } from "../deployment/layouts.js";
import { printMessage } from "../base/process/terminal.js";
import { usedConfig } from "../base/process/service-user.js";
import { waitAtMost } from "../base/util/waiting.js";

const symptoms = /^ERR_(BROKER|BROKER_UNREACHABLE|DEADLINE|QUORUM_NOT_REACHED|STREAM_FULL)$/;
const limitMs = 30_000;
const mostCauses = 5;

/** Returns false if the checks are still running. They take seconds, which a script on a test cluster should not pay. */
export async function explainFailure(code: string): Promise<boolean> {
  const file = usedConfig();
  if (file === undefined || !symptoms.test(code)) return true;
  const role = installedRoleOf(file);
  const isInstalled = role === "client" || role === "operator" || role === "auditor";
  if (!isInstalled && !process.stderr.isTTY) return true;
  if (process.stderr.isTTY) printMessage("looking for the cause…");
  const [{ examine }, { faults }, { formatDoctorFinding }] = await Promise.all([
    import("../health/host/examine.js"),
    import("../health/faults.js"),
    import("./doctor.js"),
  ]);
  const checks = examine([file], {}, "failure").catch(() => ({ findings: [] }));
  const run = await waitAtMost(limitMs, checks);
  const causes = (run?.findings ?? []).filter(
    (one) => one.code !== "UNCHECKED" && !faults[one.code].isRisk,
  );
  for (const cause of causes.slice(0, mostCauses)) printMessage(formatDoctorFinding(cause));
  if (causes.length === 0 || causes.length > mostCauses)
    printMessage("to check everything, run thsm doctor as root");
  return run !== undefined;
}
