/** @module The problems of one of two signers, as `thsm-knot-watch.service` has found them. */
import { patienceMs, problemsIn, readReport, watchUnit } from "../../knot/report.js";
import { directoryIn, keyZones } from "../../knot/setup.js";
import { asOwner } from "../../process/users.js";
import { listText } from "../../util/key-groups.js";
import type { Knot } from "./applications.js";
import type { DoctorRun } from "./doctor-run.js";
import { publicly } from "./public-text.js";

export async function checkPair(run: DoctorRun, { settings, user, running }: Knot): Promise<void> {
  if (running === undefined || !keyZones.some((zone) => settings.section("zone").has(zone))) return;
  run.recordCheck("this signer's role");
  const directory = directoryIn(settings.get("database", "storage"));
  const report = await asOwner(user, () => readReport(directory));
  if (report === undefined) {
    const text = publicly`${watchUnit} has not finished a round recently. Without it, the standby gets no keys, and a reload of Knot ends the transfers to the secondaries`;
    run.reportRisk("KNOT_ZONE", text, `systemctl status ${watchUnit}`);
  } else if (report.timeMs - (report.troubledSinceMs ?? Infinity) >= patienceMs) {
    const text = publicly`thsm knot status has shown a problem for ten minutes or more: ${listText(problemsIn(report), 3)}`;
    run.reportRisk("KNOT_ZONE", text, "thsm knot status");
  }
}
