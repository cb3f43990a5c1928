/** @module Custodians for a test cluster. */
import type { TestCluster } from "./dev-cluster.js";

/** Returns their public files. NAME.custodian.key and NAME.code lie beside them. */
export async function createCustodians(scratch: TestCluster, names: string[]): Promise<string[]> {
  for (const name of names) {
    const out = ["--out", scratch.root, "--code-out", scratch.path(`${name}.code`)];
    await scratch.thsmJson("custodian", "create", "--name", name, ...out);
  }
  return names.map((name) => scratch.path(`${name}.custodian.toml`));
}
