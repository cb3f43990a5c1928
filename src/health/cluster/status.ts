/** @module Connects, observes the cluster, and judges it. It only reads, and gives a verdict even if everything is down. */
import { hasCode, HsmError } from "../../base/errors.js";
import { explainFailure } from "../../streams/connection/connect-failure.js";
import { addressOf, greetings, type Greeting } from "../../streams/connection/greetings.js";
import { developmentDirAbove } from "../../deployment/development.js";
import { judgeUnseen } from "./health.js";
import { judge } from "./judge.js";
import { developmentRemedy, startOrRun } from "./next-step.js";
import { observe, type LocalStatusOptions, type StatusOptions } from "./observe.js";
import type { ClusterStatus, Standing } from "./types.js";
import { View } from "./view.js";
import { connectViewer, readMachine, type Machine } from "./viewer.js";

interface StatusRequest extends LocalStatusOptions {
  readonly configFile: string;
}

const greetMs = 3000;

/** No NATS server admits the asking member. `standing` has what could be determined without a connection. */
export class UnseenStatusError extends HsmError {
  readonly standing: Standing;

  constructor(standing: Standing, cause: HsmError) {
    super(cause.code, cause.message, { cause });
    this.standing = standing;
  }
}

/**
 * `configFile` is any member's configuration, or the agent.toml of a NATS server.
 * @throws HsmError `ERR_INVALID_CONFIG`; `ERR_REFUSED_BY_POLICY` for a node or server that NATS does not let see the cluster;
 * UnseenStatusError `ERR_BROKER_UNREACHABLE`
 */
export async function clusterStatus(
  configFile: string,
  { isQuick = false }: StatusOptions = {},
): Promise<ClusterStatus> {
  return await readStatus({ configFile, isQuick });
}

/** @throws as `clusterStatus` */
export async function readStatus(options: StatusRequest): Promise<ClusterStatus> {
  const machine = await readMachine(options.configFile);
  const greeted = await greetings(machine.cluster.servers, greetMs);
  const attempt = statusThrough(greeted, machine, options);
  const isWhole = await attempt.then(
    ({ nodes }) => nodes.every(({ alive }) => alive),
    () => false,
  );
  if (isWhole) return await attempt;
  // A server that fails during the check makes the nodes look dead, or the login look refused.
  const before = greeted.filter(({ absence }) => absence === undefined).map(({ server }) => server);
  const failed = (await greetings(before, greetMs)).filter(({ absence }) => absence !== undefined);
  const now = greeted.map((one) => failed.find(({ server }) => server === one.server) ?? one);
  return await (failed.length === 0 ? attempt : statusThrough(now, machine, options));
}

async function statusThrough(
  greeted: readonly Greeting[],
  machine: Machine,
  options: StatusRequest,
): Promise<ClusterStatus> {
  const own = greeted.filter(({ server }) => machine.servers.includes(server));
  const servers = own.flatMap(({ server, absence }) => (absence === undefined ? server : []));
  // Do not try to connect: a frozen server would make that take too long.
  if (servers.length === 0) {
    const reasons = own.map(({ server, absence }) => `${server} (${absence})`);
    const text = `cannot connect to NATS at ${reasons.join(", ")}; is nats-server running?`;
    const hosts = greeted.map(({ server }) => addressOf(server));
    const start = developmentRemedy(developmentDirAbove(machine.dir), [{ code: "server-away" }]);
    const next = `no NATS server answers: ${start ? `run ${start}` : startOrRun(hosts.map((name) => ({ name })))}`;
    const standing = judgeUnseen(new View(machine.cluster, { greetings: greeted }), next);
    throw new UnseenStatusError(standing, new HsmError("ERR_BROKER_UNREACHABLE", text));
  }
  await using viewer = await connectViewer(machine, servers, greetMs).catch((error: unknown) => {
    if (!hasCode(error, "ERR_BROKER_UNREACHABLE")) throw error;
    // No member can connect to a server whose certificate has expired.
    const isExpired =
      error.cause !== undefined && explainFailure(error.cause).kind === "server-certificate-dates";
    const seen = isExpired
      ? greeted.map(({ server }) => ({ server, absence: "expired" }))
      : greeted;
    const next = `NATS does not admit ${machine.name}: run thsm doctor on its host`;
    const standing = judgeUnseen(new View(machine.cluster, { greetings: seen }), next);
    throw new UnseenStatusError(standing, error);
  });
  return judge(await observe(viewer, options.configFile, greeted, options));
}
