/** @module A Knot secondary. BIND needs one in front of it, because its threads answer no queries while they wait for a new key. */
import { spawn } from "node:child_process";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { TestCluster } from "../../support/dev-cluster.js";
import { reservePort } from "../../support/ports.js";
import { run } from "../../support/run.js";
import { until } from "../../support/until.js";

export interface Secondary {
  readonly port: number;
  /** Transfers any changes of the zone. Returns false if the primary does not answer. */
  readonly refresh: () => Promise<boolean>;
}

export async function startSecondary(
  cluster: TestCluster,
  primaryPort: number,
  reserved?: number,
): Promise<Secondary> {
  const port = reserved ?? (await reservePort());
  const dir = cluster.path(`secondary-${port}`);
  const conf = join(dir, "knot.conf");
  await mkdir(dir);
  const settings = `server:
  rundir: ${dir}
  listen: 127.0.0.1@${port}
log:
  - target: ${dir}/knotd.log
    any: info
database:
  storage: ${dir}
remote:
  - id: primary
    address: 127.0.0.1@${primaryPort}
zone:
  - domain: example.com
    storage: ${dir}
    master: primary
`;
  await writeFile(conf, settings);
  cluster.adopt(spawn("knotd", ["-c", conf], { stdio: "ignore" }));
  const refresh = async (): Promise<boolean> =>
    (await run("knotc", ["-c", conf, "-b", "zone-refresh", "example.com"])).code === 0;
  await until("the first transfer", refresh);
  return { port, refresh };
}
