/** @module The table of zones, with one row for a zone and all its servers. Pure. */
import type { ClusterStatus, ZoneStatus } from "../../index.js";
import { overallOf } from "../../cluster/zone-signers.js";
import { serverStates, urgencyOf } from "../../zone-causes.js";
import type { ZoneServer } from "../../zone-views.js";
import { groupKeys } from "../../../base/util/key-groups.js";
import { count, counted } from "../../../base/util/format.js";
import { fromNow, tabulate, type Item, type Table } from "./table.js";

export const zoneStates: Readonly<Record<ZoneStatus["state"], Item>> = {
  failing: { tone: "bad", text: "failing" },
  expiring: { tone: "bad", text: "not renewed" },
  unknown: { tone: "warn", text: "not checked" },
  pending: { tone: "quiet", text: "pending" },
  impaired: { tone: "warn", text: "impaired" },
  valid: { tone: "good", text: "valid" },
  removed: { tone: "quiet", text: "removed" },
};

const serverMarks: Readonly<Record<ZoneServer["state"], Omit<Item, "text">>> = {
  bogus: { tone: "bad", remark: "does not validate" },
  "other-keys": { tone: "bad", remark: "keys do not match" },
  lame: { tone: "bad", remark: "does not lead here" },
  behind: { tone: "bad", remark: "has another serial" },
  down: { tone: "bad", remark: "no answer" },
  unchecked: { remark: "not checked" },
  remains: { remark: "names its keys" },
  cleared: { remark: "cleared" },
  "no-ds": { remark: "no DS record" },
  valid: { tone: "good" },
};
const ofOtherServers = /^(secondary-|ds-|unpublished|unresolved|parent-fault)/;
const mostShown = 10;

/** The check that stands for a zone, and those of all its name servers. */
interface Zone extends ZoneStatus {
  readonly checks: readonly ZoneStatus[];
}

/** The faulty zones come first. */
export function mergeZones({ zones = [] }: ClusterStatus): Zone[] {
  return groupKeys(zones, ({ zone }) => zone)
    .flatMap(([, checks]) => {
      const overall = overallOf(checks);
      return overall ? { ...overall, checks } : [];
    })
    .toSorted((a, b) => urgencyOf(a.cause) - urgencyOf(b.cause) || a.zone.localeCompare(b.zone));
}

/** "2 failing, 1,993 valid" */
export function countStates(zones: readonly ZoneStatus[]): string {
  return groupKeys(zones, ({ state }) => zoneStates[state].text)
    .map(([state, same]) => `${count(same.length)} ${state}`)
    .join(", ");
}

export function zoneTable(status: ClusterStatus): Table {
  const zones = mergeZones(status);
  const rest = zones.slice(mostShown);
  return {
    id: "zones",
    heading: "Zones",
    caption: "Each check validates the apex and a sample of other RRsets. Faulty zones come first.",
    ...tabulate(zones, {
      Zone: ({ zone }) => zone,
      State: ({ state, cause }) => ({
        ...zoneStates[state],
        ...(state === "valid" && cause !== undefined && { tone: "warn" }),
        remark: cause === state ? undefined : cause,
      }),
      Signers: ({ checks }) =>
        checks.toSorted((a, b) => a.machine.localeCompare(b.machine)).map(signerItem),
      Secondaries: (zone) => serverItems(zone, false),
      Parent: (zone) => serverItems(zone, true),
      "#RRSIGs expire": ({ checks }) =>
        fromNow(checks.flatMap(({ expires }) => expires ?? []).toSorted()[0], status.time),
    }),
    further: {
      from: mostShown,
      summary: `${counted(rest.length, "further zone")}: ${countStates(rest)}`,
    },
  };
}

function signerItem(own: ZoneStatus, _: number, all: readonly ZoneStatus[]): Item {
  const { machine, state, cause = "" } = own;
  // A dead signer's last report still calls it active.
  const isReplaced =
    own.role === "active" &&
    own.serial === undefined &&
    all.some((one) => one.role === "active" && one.checked > own.checked);
  const role = isReplaced ? "formerly active" : own.role;
  if (state === "valid" || ofOtherServers.test(cause))
    return { text: machine, tone: "good", remark: role };
  const { tone, text } =
    cause === "no-report" ? ({ tone: "bad", text: "no report" } as const) : zoneStates[state];
  return { text: machine, tone, remark: role === undefined ? text : `${role}, ${text}` };
}

/** Each in the worst state that a name server has found. */
function serverItems({ checks }: Zone, isParent: boolean): Item[] | string {
  const servers = checks
    .flatMap((one) => one.servers ?? [])
    .filter(({ kind }) => (kind === "parent") === isParent)
    .toSorted((a, b) => serverStates.indexOf(b.state) - serverStates.indexOf(a.state));
  const items = new Map<string, Item>();
  for (const { kind, address, state } of servers) {
    const text = kind === "provider" ? `provider ${address}` : address;
    items.set(text, { text, ...serverMarks[state] });
  }
  return items.size === 0 ? "not watched" : [...items.values()];
}
