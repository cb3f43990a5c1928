/** @module The columns of the table of faults, and how to look a finding up in it. */
import { faultTable, partTable } from "./fault-table.js";
import type { RemedyName } from "./remedies.js";

type FaultName = keyof typeof faultTable;
export type DoctorCode = Extract<FaultName, Uppercase<FaultName>>;
/** The kind of a warning. Later releases may add codes. */
export type WarningCode = Exclude<FaultName, DoctorCode | `${string} ${string}`>;
export type PartName = keyof typeof partTable;

interface Fault {
  readonly meaning: string;
  /** The warnings of the same host that status lists below this fault, as its effects. */
  readonly explains?: readonly WarningCode[];
  /** The warnings of any host that the doctor leaves out beside this fault. */
  readonly replaces?: readonly WarningCode[];
  /** A service that still works might not work after a restart, so the doctor advises none. */
  readonly blocksRestart?: boolean;
}

interface StatusFault extends Fault {
  /**
   * A `page` alerts by itself. An `urgent` fault may be deliberate, so it pages only through the verdict. `nodes` and
   * `servers` are urgent if too few of those remain. Default: `ticket`.
   */
  readonly urgency?: "page" | "urgent" | "nodes" | "servers" | "ticket";
  /** Default: STATUS. */
  readonly doctor?: DoctorCode;
  /** Default: the doctor of the affected host. */
  readonly remedy?: RemedyName;
  /** What it does to signing on a host that reports it. A machine may report no warning that lacks this. */
  readonly onHost?: "stops" | "may-stop" | "endangers" | "other";
  /** The first step, if that is not `thsm doctor` on the host. */
  readonly command?: string;
  /** It is the page for keys that cannot sign. Without such a warning, `no-signing` is. */
  readonly isOutage?: boolean;
  /** The death of its host explains it. */
  readonly isSilence?: boolean;
}

interface HostFault extends Fault {
  /** For the manual, where the command that the doctor prints is not enough. */
  readonly advice?: string;
  /** Default: that of the part which has the fault. */
  readonly warning?: WarningCode;
  /** The text for other hosts, with `{}` for the part's name. Default: the first sentence of `meaning`. */
  readonly remote?: string;
  /** It explains no error in a service's log. */
  readonly isRisk?: boolean;
}

interface Part {
  readonly name: string;
  /** The warnings for its faults and for its risks. Default: machine-fault. */
  readonly warning?: WarningCode;
  readonly risk?: WarningCode;
}

export const faults: Readonly<Record<WarningCode, StatusFault> & Record<DoctorCode, HostFault>> =
  faultTable;
export const parts: Readonly<Record<PartName, Part>> = partTable;
/** A map, because codes and causes come from other machines. */
const rows = new Map<string, Partial<StatusFault>>(Object.entries(faultTable));

/** The codes that a warning of `thsm status` can have. */
export const warningCodes: readonly WarningCode[] = [...rows.keys()].filter(
  (name): name is WarningCode => /^[a-z\d-]+$/.test(name),
);
export const doctorCodes: readonly DoctorCode[] = [...rows.keys()].filter(
  (name): name is DoctorCode => /^[A-Z\d_]+$/.test(name),
);

/** The row of a warning, refined by its cause. A code of a later release can wait. */
export function faultOf({
  code,
  cause,
  machine,
}: {
  readonly code: string;
  readonly cause?: string;
  readonly machine?: string;
}): StatusFault {
  const found = doctorCodes.find((one) => one === cause);
  const usual = rows.get(code);
  return {
    meaning: "",
    urgency: "ticket",
    ...usual,
    // Only the reporting host's doctor has the details of its finding.
    ...(machine !== undefined && usual?.onHost && { doctor: "STATUS", remedy: "onItsHost" }),
    explains: [usual?.explains ?? [], (found && faults[found].explains) ?? []].flat(),
    ...rows.get(`${code} ${cause}`),
  };
}

/** The warnings that a machine may report with one of these effects. */
export function hostWarnings(...effects: StatusFault["onHost"][]): WarningCode[] {
  return warningCodes.filter((code) => effects.includes(faults[code].onHost));
}
