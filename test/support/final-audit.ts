/** @module The audit at the end of a suite. As a hook it covers the tests that ran, in whichever order. */
import { expect } from "chai";
import type { TestCluster } from "./dev-cluster.js";

/** Fails unless `thsm audit verify` finds the history clean. Closes the cluster in either case. */
export async function auditAndClose(cluster: TestCluster): Promise<void> {
  try {
    const { code, text } = await cluster.thsm("audit", "verify");
    expect(code, text).to.equal(0);
  } finally {
    await cluster.close();
  }
}
