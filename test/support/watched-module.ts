/** @module Lets a test see what the PKCS#11 module does inside an application, so that it can wait for that. */
import { readFileSync, writeFileSync } from "node:fs";
import type { TestCluster } from "./dev-cluster.js";
import type { Knot } from "./knot.js";
import { FrameProxy } from "./frame-proxy.js";

/** Starts a proxy in front of the daemon. `env` points an application at it. */
export async function proxyDaemon(
  cluster: TestCluster,
): Promise<{ proxy: FrameProxy; env: NodeJS.ProcessEnv }> {
  const [target, socket] = [cluster.path("c", "pkcs11d.sock"), cluster.path("proxy.sock")];
  const conf = readFileSync(cluster.env["THSM_PKCS11_CONF"] ?? "", "utf8");
  writeFileSync(cluster.path("proxy.conf"), conf.replaceAll(target, socket));
  const proxy = await FrameProxy.listen(socket, target);
  return { proxy, env: { THSM_PKCS11_CONF: cluster.path("proxy.conf") } };
}

/** Starts knotd with additional variables. Returns a function that reads what its module has logged since. */
export function startKnot(cluster: TestCluster, knot: Knot, env: NodeJS.ProcessEnv): () => string {
  const usual = { ...cluster.env };
  const added = { ...env, THSM_PKCS11_DEBUG: "1" };
  const file = cluster.path("k", "knotd.out");
  writeFileSync(file, "");
  Object.assign(cluster.env, added);
  knot.mark();
  knot.start();
  for (const name of Object.keys(added)) cluster.env[name] = usual[name];
  return () => readFileSync(file, "utf8");
}
