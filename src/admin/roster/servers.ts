/** @module The rules for the NATS servers' lines in `thsm cluster change`, and the steps that follow. */
import { ofRole, type ClusterPlan } from "../../deployment/cluster-plan.js";
import { hostOf } from "../../deployment/nats-files.js";
import type { PublicPart } from "../../deployment/public-part.js";
import type { Workstation } from "../../deployment/workstation.js";
import { isLoopback } from "../../identity/names.js";
import { printWarning } from "../../base/process/terminal.js";
import { refuse } from "../refuse.js";

/** The plan for the servers in `parts`. @throws HsmError `ERR_INVALID_ARGUMENT` */
export function planForServers(
  { plan, parts: held, reached }: Workstation,
  parts: readonly PublicPart[],
): ClusterPlan {
  const [before, after] = [ofRole(held, "server"), ofRole(parts, "server")];
  const hosts = after.map(hostOf);
  if (before.map(hostOf).join() === hosts.join()) return plan;
  const isGrowing = after.length > before.length;
  if (isGrowing && (before.length > 1 || after.length !== 3))
    refuse(
      "a cluster can only grow from one NATS server to three, with the lines of both new servers in one command. To replace a server, give the new identity its name",
    );
  if (new Set(hosts).size < hosts.length) refuse("each NATS server needs its own address");
  if (hosts.some(isLoopback) && !hosts.every(isLoopback))
    refuse(
      "the other NATS servers cannot reach a loopback address: give that server another address",
    );
  if (isGrowing && after.some(({ routeRequest }) => routeRequest === undefined))
    refuse("only a cluster with TLS can grow");
  // Otherwise there may be no streams, for which the new servers would wait forever.
  if (isGrowing && reached === undefined)
    refuse("the NATS server must work before the cluster can grow: run thsm status");
  // The members' addresses now follow from the servers. No other server can listen on the address of this one.
  const { servers: _, ...rest } = plan;
  return {
    ...rest,
    ...(before.some((one) => hostOf(one) === plan.listen) && { listen: "host" }),
    ...(isGrowing && { isGrowing }),
  };
}

/** A replacement from an outdated workstation would run alone, without streams. @throws HsmError `ERR_INVALID_ARGUMENT` */
export function requireAllServers({ plan, parts, reached }: Workstation): void {
  if (ofRole(parts, "server").length > 1) return;
  const advice = "restore a newer backup of this directory, or run thsm cluster rebuild";
  // The URLs of --server may belong to servers that someone else runs.
  if (reached === "clustered" && plan.servers === undefined)
    refuse(`this directory knows one NATS server, but the cluster has grown: ${advice}`);
  if (reached !== "single")
    printWarning(
      `this directory knows one NATS server. If the cluster has grown to three, ${advice}`,
    );
}

/** `held` are the parts before the change. */
export function serverSteps(
  { plan, parts }: Workstation,
  given: readonly PublicPart[],
  held: readonly PublicPart[],
): string[] {
  const [original, ...added] = ofRole(parts, "server").map(({ name }) => name);
  if (plan.isGrowing === true && given.length > 0)
    return [
      `Run thsm join with the bundle on ${added.join(" and ")}. They admit no member yet`,
      `Run thsm join with the bundle on ${original}. Signing stops until its agent has copied the streams`,
      "When thsm status shows three working servers, run thsm join --settings with the bundle on every machine, one after the other",
      "Run thsm cluster bundle here, which ends the change. Back up this directory, because it has a new CA for the routes",
    ];
  const hosts = new Set(ofRole(held, "server").map(hostOf));
  // A repeated command no longer sees the former address.
  const condition = given.every((one) => hosts.has(hostOf(one)))
    ? "If its address has changed, run"
    : "Its address has changed, so run";
  return given.flatMap(({ name }) => [
    `Run thsm join with the bundle on ${name}, unless you have done so`,
    `${condition} thsm join --settings with the bundle on all other machines, except this workstation. Until then, status warns that they cannot reach ${name}`,
  ]);
}
