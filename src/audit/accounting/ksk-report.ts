/** @module The last result of the accounting for KSKs, for `thsm audit ksk` and the metrics. */
import type { MemberFile } from "../../streams/members/member.js";
import { omitUndefined } from "../../base/util/defined-fields.js";
import { readAuditor } from "../auditor.js";
import { findingId } from "../checks/acknowledged.js";
import { toFinding, type Finding } from "../checks/findings.js";
import { readAcknowledgements } from "../history/acknowledgements.js";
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
    /** It has a CSK, or no KSK has been seen. */
    readonly isUnaccounted: boolean;
    /** The reported servers, each as `ADDRESS (CLIENT)`. */
    readonly servers: readonly string[];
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

/** Undefined if the service has never run on this auditor. @throws HsmError `ERR_INVALID_CONFIG`, and what `node:fs` throws */
export async function readKskReport(auditorFile: string): Promise<KskReport | undefined> {
  if (!isAccountingOn(auditorFile)) return undefined;
  const acknowledged = await acknowledgedIds(auditorFile, await readAuditor(auditorFile));
  return reportOf(await new StateFile(auditorFile).read(), acknowledged, Date.now());
}

export function unchecked(text: string, basis: string = text): Finding {
  return toFinding({ code: "AUDIT_KSK_UNCHECKED", stream: "THSM_REQ", seq: [], text, basis });
}

/** An outage stops the accounting too, so this finding must not page as a sign of an attack. */
export function isStopped({ code, basis }: Finding): boolean {
  return code === "AUDIT_KSK_UNCHECKED" && basis === "stopped";
}

export async function acknowledgedIds(
  auditorFile: string,
  { cluster, config }: MemberFile,
): Promise<Set<string>> {
  const all = await readAcknowledgements(auditorFile, { cluster, auditor: config.name });
  return new Set(all.flatMap(({ findings }) => findings.map(findingId)));
}

export function reportOf(
  state: KskState | undefined,
  acknowledged: ReadonlySet<string>,
  nowMs: number,
): KskReport {
  const { sinceMs = 0, checkedMs, findings = [], zones = {} } = state ?? {};
  const checked = checkedMs === undefined ? undefined : new Date(checkedMs).toISOString();
  const text = `no request has been checked ${checked ? `since ${checked}` : "yet"}: see systemctl status thsm-monitor`;
  return {
    version: 1,
    ...omitUndefined({ checked }),
    findings: [
      // An auditor may join before the NATS servers have started.
      ...(Math.abs(nowMs - (checkedMs ?? sinceMs)) > staleMs ? [unchecked(text, "stopped")] : []),
      ...findings.filter((one) => !acknowledged.has(findingId(one))),
    ],
    zones: Object.entries(zones).map(([zone, { servers = {}, silent, keys }]) => ({
      zone,
      isUnaccounted: !keys.some(({ isKsk }) => isKsk),
      servers: Object.entries(servers).map(([one, { client }]) => `${one} (${client})`),
      silent,
      keys: keys.map((key) => ({
        name: describeKey(zone, key),
        firstServed: new Date(key.firstMs).toISOString(),
        ...omitUndefined({ origin: key.origin }),
      })),
    })),
  };
}
