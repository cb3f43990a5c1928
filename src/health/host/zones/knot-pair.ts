/** @module The roles and problems of a signer, as `thsm-knot-watch.service` has found them. */
import { hostname } from "node:os";
import { absolute } from "../../../dns/names.js";
import { pairCauses } from "../../../knot/problems.js";
import {
  patienceMs,
  readReport,
  watchUnit,
  type Report,
  type ZoneReport,
} from "../../../knot/report.js";
import { secondariesGroup } from "../../../knot/marks.js";
import { parentDelaySeconds } from "../../../knot/running.js";
import { directoryIn, isMaintained } from "../../../knot/setup.js";
import { hostForm } from "../../../streams/channels/machine-report.js";
import { dayMs } from "../../../base/util/durations.js";
import { groupKeys } from "../../../base/util/key-groups.js";
import type { Knot } from "../token/applications.js";
import type { KnotEntry } from "../../../knot/settings.js";
import type { DoctorRun } from "../doctor-run.js";
import { publicly } from "../public-text.js";
import type { Remote, SignedZone, WatchedZone } from "./zone-types.js";

/** Returns the service's report on each zone. Undefined unless the service maintains them. */
export async function checkPair(
  run: DoctorRun,
  knot: Knot,
): Promise<Map<string, ZoneReport> | undefined> {
  const { settings, isRunning } = knot;
  if (!isMaintained(settings)) return checkSubmissions(run, knot);
  if (!isRunning) return new Map();
  run.recordCheck("this signer's role");
  const directory = directoryIn(settings.storage);
  const report = await readReport(directory);
  // On the other signer, "this signer" would send a takeover to the wrong host.
  const signer = hostForm.test(hostname()) ? `signer ${hostname()}` : "the reporting signer";
  run.facts.checked.add(signer).add(watchUnit);
  if (report === undefined) {
    const text = publicly`${watchUnit} on ${signer} is not running, or has not finished a round for ten minutes. Without it, no key rolls, no standby takes over, and a reload of Knot ends the transfers to the secondaries`;
    run.reportRisk("KNOT_ZONE", text, `systemctl status ${watchUnit}`);
    return new Map();
  }
  reportTakeover(run, report, signer);
  // A fault in the setup does not pass by itself.
  const lasting = report.troubles?.filter(
    ({ cause, sinceMs }) => cause === "setup" || Date.now() - sinceMs >= patienceMs,
  );
  for (const [, same] of groupKeys(lasting ?? [], ({ cause }) => cause)) {
    const words = pairCauses[same[0].cause].replaceAll("this signer", signer);
    const zones = same.flatMap(({ zone }) => zone ?? []);
    const scope = zones.length > 0 ? ` (${run.facts.named(zones)})` : "";
    run.facts.checked.add(words).add(scope);
    const text = publicly`thsm knot status on ${signer} shows a lasting problem: ${words}${scope}`;
    run.reportRisk("KNOT_ZONE", text, "thsm knot status");
  }
  // Knot starts the rollover by itself, and only its log asks for the DS record.
  const waiting = report.zones.flatMap(({ zone, awaitedSinceMs = Infinity }) =>
    report.timeMs - awaitedSinceMs >= dayMs ? zone : [],
  );
  if (waiting.length > 0) {
    const text = publicly`the KSK rollover of ${run.facts.named(waiting)} has waited a day or more for the parent's new DS record, which thsm knot status prints on ${signer}: see docs/guides/knot.md, “Confirm the new DS record”`;
    run.reportAs("ds-awaited", "KNOT_ZONE", text, "thsm knot status");
  }
  return new Map(report.zones.map((one) => [absolute(one.zone, "."), one]));
}

function reportTakeover(
  run: DoctorRun,
  { standsIn, refusal, tookOverMs = 0, timeMs }: Report,
  signer: string,
): void {
  const status = "thsm knot status";
  if (standsIn) {
    const text = publicly`the other signer does not answer, but ${signer} is active, or is about to take over: repair the other signer`;
    run.reportAs("signer-down", "KNOT_ZONE", text, status);
  }
  if (timeMs - tookOverMs < dayMs)
    run.reportAs(
      "signer-replaced",
      "KNOT_ZONE",
      publicly`${signer} has taken over by itself: find out why the other signer failed`,
      status,
    );
  if (refusal === undefined) return;
  run.facts.checked.add(refusal);
  const text = publicly`no updates are published, because the active signer has failed, and ${signer} cannot take over by itself. thsm knot status names the reason. After reading docs/guides/standby.md, you may run this there: ${refusal}`;
  run.reportAs("takeover-refused", "KNOT_ZONE", text, refusal);
}

/** The service only monitors this signer, so a person must correct what would withdraw the old KSK too early. */
function checkSubmissions(run: DoctorRun, { settings, keystores, change }: Knot): undefined {
  for (const policy of settings.section("policy").values()) {
    if (!settings.listIn(policy.get("keystore")).some((id) => keystores.has(id))) continue;
    const get = (item: string): string | undefined =>
      settings.get("submission", item, policy.get("ksk-submission"));
    if (Number(policy.get("ksk-lifetime")) > 0 && Number(get("timeout")) > 0) {
      const text = publicly`Knot's submission has a timeout, so the next KSK rollover can make its zones bogus: remove that setting`;
      run.reportRisk("KNOT_ZONE", text, change);
    }
    if (get("parent") && Number(get("parent-delay") ?? 0) < parentDelaySeconds) {
      const delay = `parent-delay: ${parentDelaySeconds / 86_400}d`;
      run.facts.checked.add(delay);
      const text = publicly`Knot may learn a shortened TTL of the DS record from its parent, so the next KSK rollover can make its zones bogus: set ${delay} in Knot's submission`;
      run.reportRisk("KNOT_ZONE", text, change);
    }
  }
}

/** Knot's configuration names the other servers of such a zone. Without a report, the zone keeps its role. */
export function pairedZone(
  { settings }: Knot,
  entry: KnotEntry,
  report: ZoneReport | undefined,
  known: WatchedZone | undefined,
): SignedZone {
  // A zone that has lost that setting must still be compared with its secondaries.
  if (!entry.has("serial-modulo") && known?.role === undefined) return {};
  const remotesOf = (kind: Remote["kind"], ids: string | undefined): Remote[] =>
    settings
      .remotesIn(ids)
      .flatMap(({ addresses }) => (addresses.length > 0 ? { kind, addresses } : []));
  const parents = settings.get(
    "submission",
    "parent",
    settings.policyOf(entry).get("ksk-submission"),
  );
  const told = report?.role ?? known?.role ?? "shadow";
  // A signer that has lost its lists of keys looks like a shadow signer, but the secondaries still depend on it.
  const wasPaired = known?.role === "active" || known?.role === "standby";
  const passive = told === "shadow" && !wasPaired ? "shadow" : "standby";
  return {
    role: told === "shadow" || told === "standby" ? passive : "active",
    rolls: report?.rollovers === "automatic",
    rollovers: report?.rollovers,
    awaitsDs: report?.awaitedDs === undefined ? undefined : true,
    remotes: [...remotesOf("secondary", secondariesGroup), ...remotesOf("parent", parents)],
  };
}
