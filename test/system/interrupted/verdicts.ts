/** @module What `thsm status` and `thsm doctor` find, without the texts, which name keys and times. */
import type { TestCluster } from "../../support/dev-cluster.js";

export async function verdictsOn(cluster: TestCluster, dir: string): Promise<string[][]> {
  await cluster.settled();
  const outcomes = await Promise.all(
    [["status"], ["doctor", dir]].map((words) => cluster.thsm("--json", ...words)),
  );
  return outcomes.map(({ code, stdout }) => {
    const { findings } = JSON.parse(stdout.toString()) as { findings: { code: string }[] };
    return [`exit ${code}`, ...findings.map((one) => one.code).toSorted()];
  });
}
