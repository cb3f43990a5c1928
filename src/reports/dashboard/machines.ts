/** @module The dashboard's table of machines, with one row for each host. */
import type { ClusterStatus } from "../../diagnosis/index.js";
import { counted, duration, span } from "../format.js";
import { markup, tag, untrusted, type Content, type Html } from "../html/markup.js";
import { keep, quiet, section } from "../html/parts.js";
import { table } from "../html/table.js";
import { hostsOf, residentText, type Host, type Resident } from "../../diagnosis/cluster/hosts.js";
import type { ProblemGroup } from "../../diagnosis/cluster/problems.js";

export function machinesSection(
  status: ClusterStatus,
  groups: readonly ProblemGroup[],
  nowMs: number,
): Html {
  const hosts = hostsOf(status);
  const rowOf = (
    name: Content,
    state: Content,
    { residents, time }: Pick<Host, "residents" | "time">,
  ): Content[] => [
    name,
    state,
    markup`<ul class="roles">${residents.map((one) => roleOf(one, nowMs))}</ul>`,
    time && keep(`${span(nowMs - Date.parse(time))} ago`),
    [...new Set(residents.flatMap((one) => one.figures?.software ?? one.software ?? []))].map(
      (version) => markup`<div class="keep quiet">${untrusted(version)}</div>`,
    ),
  ];
  // Members that make no reports, as in containers, share the last row. An operator's host need not report.
  const [known, unknown] = [hosts.filter(({ time }) => time), hosts.filter(({ time }) => !time)];
  const rows = known.map((host) => {
    const [first] = host.residents;
    const group = groups.find((one) => one.host?.residents[0]?.name === first?.name);
    return rowOf(host.name ?? first?.name, stateOf(host, group), host);
  });
  const silent = unknown
    .flatMap((host) => host.residents)
    .filter(({ role }) => role !== "operator");
  if (silent.length > 0) {
    rows.push(
      rowOf(quiet("not reported"), "", {
        residents: silent,
        time: undefined,
      }),
    );
  }
  return section(
    "machines",
    "Machines",
    table(
      "Each host with the packages checks itself every 80 seconds.",
      ["Host", "State", "Roles", "Last report", "Version"],
      rows,
    ),
  );
}

function stateOf({ isDown, residents }: Host, group: ProblemGroup | undefined): Html {
  if (isDown) return tag("bad", "down");
  if (group) return tag(group.isUrgent ? "bad" : "warn", counted(group.problems.length, "warning"));
  const isUp = residents.some((one) => one.isUp === true || one.state === "reporting");
  return isUp ? tag("good", "up") : tag("quiet", residents[0]?.state);
}

function roleOf(resident: Resident, nowMs: number): Html {
  const { isUp, state, figures, jobs = [] } = resident;
  const { sharesPerSecond, latencyMs, lag = 0, isSealed, halted } = figures ?? {};
  const facts = [
    ...(halted === undefined ? [] : ["refuses to sign"]),
    ...(state === "missing" ? ["report overdue"] : []),
    ...(isSealed === true ? ["sealed"] : []),
    ...(sharesPerSecond === undefined ? [] : [`${sharesPerSecond} shares/s`]),
    ...(latencyMs === undefined ? [] : [`answered in ${duration(latencyMs)}`]),
    ...(lag > 0 ? [`${lag} behind`] : []),
    ...jobs.map(
      ({ unit, succeeded }) =>
        `${unit.replaceAll(/^thsm-|[@.].*/g, "")} succeeded ${span(nowMs - Date.parse(succeeded))} ago`,
    ),
  ];
  const name = untrusted(residentText(resident));
  if (isUp === false) return markup`<li class="down">${name} is down</li>`;
  const isFine = halted === undefined && (isUp === true || state === "reporting");
  return markup`<li class="${isFine ? "up" : ""}">${name} ${quiet(facts.join(", "))}</li>`;
}
