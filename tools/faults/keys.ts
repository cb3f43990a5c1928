/** @module Kills a process during key generation. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Outcome } from "../../test/support/run.js";
import { pkcs11Module, type FaultCluster } from "./cluster.js";
import { over, type Injection, type World } from "./injections.js";
import { pin } from "./install.js";

export type MakeKey = (cluster: FaultCluster, label: string) => Promise<Outcome>;

export const viaModule: MakeKey = async (cluster, label) => {
  const login = ["--module", pkcs11Module, "--login", "--pin", pin];
  const key = ["--keypairgen", "--key-type", "rsa:1024", "--label", label];
  return await cluster.run(["pkcs11-tool", ...login, ...key], cluster.moduleEnv);
};

export const viaLibrary: MakeKey = (cluster, label) =>
  cluster.thsm("key", "generate", "--label", label, "--bits", "1024");

/** Kills each victim once, soon after a key was begun; the service manager starts it again. */
export async function killWhileMakingKeys(
  world: World,
  victims: readonly string[],
  make: MakeKey,
): Promise<Injection> {
  const { cluster } = world;
  const notes: string[] = [];
  for (const [index, victim] of victims.entries()) {
    const service = cluster.service(victim);
    const making = make(cluster, `made-while-${victim}-dies-${index}`);
    const after = world.time(300, 1800);
    await sleep(after);
    await service.crash();
    const { code } = await making;
    notes.push(`${victim} after ${after} ms: exit ${code}`);
    // It is up again before the next one.
    while (!service.isUp) await sleep(100);
    await cluster.signsAgain(Date.now());
  }
  return over(notes.join("; "));
}
