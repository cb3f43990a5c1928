/** @module The last result of the accounting for KSKs, for `thsm audit ksk` and the metrics. */
import { readAuditor } from "../auditor.js";
import { findingId } from "../checks/acknowledged.js";
import { toFinding, type Finding } from "../checks/findings.js";
import { readAcknowledgements } from "../history/acknowledgements.js";
import type { Bookkeeper } from "../history/signed-line.js";
import { describeKey } from "./key-origins.js";
import { isAccountingOn, StateFile, type KskState } from "./ksk-state.js";

export interface KskReport {
  readonly version: 1;
  /** The time up to which all requests have been read. Absent before the first check. */
  readonly checked?: string;
  /** Those that are not acknowledged. */
  readonly findings: readonly Finding[];
  readonly zones: readonly {
    readonly zone: string;
    /** The servers that did not serve the zone in the last check. */
    readonly silent: readonly string[];
    readonly keys: readonly {
      readonly name: string;
      readonly firstServed: string;
      readonly origin?: string;
    }[];
  }[];
}

/** As in the alert `ThsmKskUnchecked`. */
const staleMs = 300_000;

/** Undefined unless the auditor accounts for KSKs. @throws HsmError `ERR_INVALID_CONFIG`, and what `node:fs` throws */
export async function readKskReport(auditorFile: string): Promise<KskReport | undefined> {
  if (!isAccountingOn(auditorFile)) return undefined;
  const { config, cluster } = await readAuditor(auditorFile);
  const state = await new StateFile(auditorFile).read();
  return reportOf(
    state,
    await acknowledgedIds(auditorFile, { cluster, auditor: config.name }),
    Date.now(),
  );
}

/** An outage stops the accounting too, so this finding must not page as a sign of an attack. */
export function isStopped({ code, basis }: Finding): boolean {
  return code === "AUDIT_KSK_UNCHECKED" && basis === "stopped";
}

export async function acknowledgedIds(
  auditorFile: string,
  owner: Bookkeeper,
): Promise<Set<string>> {
  const all = await readAcknowledgements(auditorFile, owner);
  return new Set(all.flatMap(({ findings }) => findings.map(findingId)));
}

export function reportOf(
  state: KskState | undefined,
  acknowledged: ReadonlySet<string>,
  nowMs: number,
): KskReport {
  const { checkedMs, findings = [], zones = {} } = state ?? {};
  const checked = checkedMs === undefined ? undefined : new Date(checkedMs).toISOString();
  const text =
    checked === undefined
      ? "no request has been checked yet: the service reads a new accounting.toml within a minute. After that, see systemctl status thsm-monitor"
      : `no request has been checked since ${checked}: see systemctl status thsm-monitor`;
  const stopped = toFinding({
    code: "AUDIT_KSK_UNCHECKED",
    stream: "THSM_REQ",
    seq: [],
    text,
    basis: "stopped",
  });
  return {
    version: 1,
    ...(checked !== undefined && { checked }),
    findings: [
      ...(Math.abs(nowMs - (checkedMs ?? 0)) > staleMs ? [stopped] : []),
      ...findings.filter((one) => !acknowledged.has(findingId(one))),
    ],
    zones: Object.entries(zones).map(([zone, { silent, keys }]) => ({
      zone,
      silent,
      keys: keys.map((key) => ({
        name: describeKey(zone, key),
        firstServed: new Date(key.firstMs).toISOString(),
        ...(key.origin !== undefined && { origin: key.origin }),
      })),
    })),
  };
}
