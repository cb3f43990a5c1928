/**
 * @module Whether the TPM would give a running node its sealing key again. A report has no access to the TPM, and must not
 * see the key, so it reads the result of thsm-seal-check@.service.
 */
import { sealCredential, sealDropIn } from "../../../deployment/layouts.js";
import { statOf } from "../../../base/process/trust.js";
import type { DoctorRun } from "../doctor-run.js";
import { restartUnits } from "../fix-commands.js";
import { publicly } from "../public-text.js";
import { startMarginMs } from "./service.js";
import type { Unit } from "./unit-properties.js";

/** Only root can see these files. `root` is the directory that stands for `/`. */
export function checkSeal(
  run: DoctorRun,
  units: ReadonlyMap<string, Unit>,
  { instance, startedMs }: { readonly instance: string; readonly startedMs: number },
  root: string = "",
): void {
  const [node, name] = [`thsm-node@${instance}.service`, `thsm-seal-check@${instance}`];
  const isLoaded = statOf(root + sealDropIn(node)) !== undefined;
  if (!isLoaded && statOf(`${root}/run/credentials/${node}/thsm-seal`) === undefined) return;
  run.recordCheck(`whether ${node} could unseal its secret`);
  const [credential, test] = [
    statOf(root + sealCredential(instance)),
    units.get(`${name}.service`),
  ];
  const hasFailed = test?.ActiveState === "failed";
  const fix = `thsm node seal --check && systemctl restart ${name}.timer    # see docs/operate/sealing.md`;
  // systemd-creds exits with 1. Any other end is systemd's, which could not run it or has ended it.
  const isRefused = hasFailed && `${test.Result} ${test.ExecMainStatus}` === "exit-code 1";
  if (!isLoaded || credential === undefined || isRefused) {
    const text = isRefused
      ? publicly`${node} would not start again, because the TPM does not decrypt its sealing key. Do not restart it`
      : publicly`${node} would not start again, because its credential or its unit's seal.conf is gone. Do not restart it`;
    run.reportAs("cannot-unseal", "NODE_DATA", text, fix);
  } else if (credential.mtimeMs > startedMs + startMarginMs) {
    const text = publicly`could not check whether ${node} could unseal its secret: its credential has changed since it started. Run thsm node seal --check, and restart it`;
    run.report("UNCHECKED", text, restartUnits([node], "thsm node seal --check"));
  } else if (hasFailed || units.get(`${name}.timer`)?.ActiveState !== "active") {
    const text = publicly`could not check whether ${node} could unseal its secret: the unit thsm-seal-check does not run or finish`;
    run.report("UNCHECKED", text, fix);
  }
}
