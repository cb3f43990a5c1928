/** @module Starts a development cluster with the programs and the module of a built checkout or a release. */
import { resolve } from "node:path";
import { findNatsServer } from "../../src/admin/dev/programs.js";
import { majorityOf } from "../../src/base/util/threshold.js";
import { TestCluster } from "../../test/support/dev-cluster.js";
import { succeed } from "../../test/support/run.js";

/** A release has only its programs, so the streams have their default sizes. Those hold 300,000 signatures even without batches. */
export async function startBuild(build: string, parties: number = 5): Promise<TestCluster> {
  const cluster = new TestCluster();
  const shape = ["--parties", `${parties}`, "--threshold", `${majorityOf(parties)}`];
  const up = ["--json", "dev", "up", "--detach", "--dir", cluster.dir, ...shape];
  // The other build has no .tools, and would find another nats-server.
  const env = { ...cluster.env, THSM_NATS_SERVER: findNatsServer() };
  const program = resolve(build, "dist/programs/thsm.js");
  const { stdout } = await succeed(process.execPath, [program, ...up], { env });
  Object.assign(cluster.env, JSON.parse(stdout.toString("utf8")));
  return cluster;
}
