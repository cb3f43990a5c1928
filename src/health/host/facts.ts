/** @module What the checks learn about a host besides its faults, and the reports that they yield. */
import type { Listing } from "../../keys/custodians/backup-directory.js";
import { softwareVersion } from "../../base/package.js";
import type { Owner } from "../../base/process/users.js";
import { formatVersion } from "../../streams/wire/fields.js";
import {
  copyMark,
  hostForm,
  mostAddresses,
  mostMoments,
  type MachineReport,
} from "../../streams/channels/machine-report.js";
import { longestFinding, mostFindings, ReportedFinding } from "../../streams/wire/finding.js";
import { isValid } from "../../base/validation/validate.js";
import { oneLine } from "../../base/util/one-line.js";
import type { DoctorCode, PartName, WarningCode } from "../faults.js";
import { existsSync } from "node:fs";
import { hostname } from "node:os";
import { join } from "node:path";
import { installedConfig, layouts, reportTimer } from "../../deployment/layouts.js";
import { bundleName } from "../../deployment/bundle.js";
import { listText } from "../../base/util/key-groups.js";
import { zoneKeyName } from "../key-names.js";
import { plainZone, zoneFieldsOf } from "./zones/zone-lines.js";
import { isLoopback } from "../../identity/names.js";
import { serverAt } from "./zones/zone-reach.js";
import type { CheckedZone } from "./zones/zone-types.js";
import { publicText, type Wording } from "./public-text.js";

/** A finding as `thsm status` shows it. */
export interface HostWarning extends Wording {
  readonly warning: WarningCode;
  readonly code: DoctorCode;
  readonly part?: PartName;
  /** The NATS server that the host could not use. */
  readonly address?: string;
  /** It repeats the state of the zones that have this cause. */
  readonly zoneCause?: string;
}

/** A member or NATS server that is configured on this host. */
export interface Resident extends Pick<MachineReport, "name" | "role"> {
  /** The file that `readMachine` takes. */
  readonly configFile: string;
  readonly owner: Owner;
  /** `thsm join` has installed it as a service. */
  readonly isJoined: boolean;
}

interface Moment {
  readonly kind: string;
  readonly subject: string;
  readonly timeMs: number;
}

/** The first of these that a host has speaks for the whole host. */
const speakers: readonly Resident["role"][] = ["client", "node", "auditor", "operator", "server"];

export class HostFacts {
  readonly residents: Resident[] = [];
  /** The units that must start at boot, and the code of the finding if one does not. */
  readonly units: Map<string, DoctorCode> = new Map();
  readonly deadlines: Moment[] = [];
  /** The mount points of the directories that services write. */
  readonly disks: Set<string> = new Set();
  readonly jobs: Moment[] = [];
  /** The most urgent first. */
  zones: readonly CheckedZone[] = [];
  /** By member: the backup files that it has read. */
  readonly copies: Map<string, Listing> = new Map();
  /** Errors from the services' logs. They become notes only if no finding explains them. */
  readonly logged: string[] = [];
  /** An application is set up to use the token, unlike on a ceremony host. */
  hasApplication = false;
  /** Words that a published finding may have: states of units, and names that the cluster knows. */
  readonly checked: Set<string> = new Set(["disabled", "masked"]);

  /** Takes what a check as another user has learnt. Only root itself adds residents, units and jobs. */
  merge({ deadlines, disks, zones, copies, checked }: HostFacts): void {
    this.deadlines.push(...deadlines);
    for (const point of disks) this.disks.add(point);
    if (zones.length > 0) this.zones = zones;
    for (const [name, listing] of copies) this.copies.set(name, listing);
    for (const word of checked) this.checked.add(word);
  }

  add(resident: Omit<Resident, "isJoined">): void {
    const { role, configFile } = resident;
    const { dir, units } = layouts[role];
    const isJoined = configFile === installedConfig(role) && existsSync(join(dir, bundleName));
    this.residents.push({ ...resident, isJoined });
    if (!isJoined) return;
    for (const unit of [...units, reportTimer]) this.units.getOrInsert(unit, "UNIT");
  }

  /** A list of a signer's zones that a published finding may have. */
  named(zones: readonly string[]): string {
    const text = listText(
      zones.map((zone) => zoneKeyName(plainZone(zone))),
      10,
    );
    this.checked.add(text);
    return text;
  }

  /** The residents, in the order in which they should carry the host's findings. */
  get speakers(): Resident[] {
    return this.residents.toSorted((a, b) => speakers.indexOf(a.role) - speakers.indexOf(b.role));
  }

  /** `staysHere`: only a user of this host sees the report, so it has the full texts. */
  reportOf(
    { name, role, isJoined }: Pick<Resident, "name" | "role" | "isJoined">,
    warnings: readonly HostWarning[],
    staysHere = false,
  ): MachineReport {
    const checked = new Set([...this.checked, ...this.residents.map((one) => one.name)]);
    const findingOf = (one: HostWarning): ReportedFinding => {
      const { warning: code, code: cause, address = "", zoneCause } = one;
      const full = oneLine(staysHere ? one.text : publicText(one, checked));
      const text = full.length > longestFinding ? `${full.slice(0, longestFinding - 1)}…` : full;
      return {
        code,
        cause,
        text,
        ...(zoneCause && { zoneCause }),
        ...(address !== "" && checked.has(address) && { address }),
      };
    };
    const findings = new Map(warnings.map(findingOf).map((one) => [JSON.stringify(one), one]));
    // One odd finding must not make the whole report invalid.
    const kept = [...findings.values()]
      .filter((one) => isValid(ReportedFinding, one))
      .slice(0, mostFindings);
    const isClient = role === "client";
    return {
      version: formatVersion,
      name,
      role,
      software: softwareVersion,
      time: new Date().toISOString(),
      ...(hostForm.test(hostname()) && { host: hostname() }),
      mayBeOffline: !isJoined || role === "operator" || (isClient && !this.hasApplication),
      findings: kept,
      ...(kept.length < findings.size && { gap: "cut" }),
      deadlines: reported(this.deadlines),
      jobs: reported(this.jobs),
      latencies: [],
      zones: [],
      ...(isClient && { ...zoneFieldsOf(this.zones, checked), addresses: addressesOf(this.zones) }),
      ...copiesIn(this.copies.get(name)),
    };
  }
}

/** Another host cannot use a loopback address, so those count only for a server that has no other. */
function addressesOf(zones: readonly CheckedZone[]): string[] {
  const paths = zones.flatMap(({ watched }) => watched.paths ?? []);
  const all = [...new Set(paths.map((path) => serverAt(path).address))];
  const outer = all.filter((one) => !isLoopback(one.replace(/@.*/, "")));
  return (outer.length > 0 ? outer : all).slice(0, mostAddresses);
}

function copiesIn(listing: Listing | undefined): Pick<MachineReport, "copies" | "hasMoreCopies"> {
  if (listing === undefined) return {};
  const marks = listing.copies.flatMap(({ hash, isObsolete }) =>
    isObsolete ? [] : copyMark(hash),
  );
  return { copies: [...new Set(marks)], hasMoreCopies: !listing.isComplete };
}

function reported(moments: readonly Moment[]): MachineReport["deadlines"] {
  return moments
    .filter(({ timeMs }) => timeMs >= 0 && timeMs < 1e13)
    .slice(0, mostMoments)
    .map(({ kind, subject, timeMs }) => ({
      kind,
      subject: subject.replaceAll(/[^!-~]/g, "?").slice(0, 254) || "?",
      time: new Date(timeMs).toISOString(),
    }));
}
