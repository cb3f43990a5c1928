/** @module The monitoring service's loop that accounts for the KSKs. */
import { setTimeout as delay } from "node:timers/promises";
import { KskAccountant, readKskReport, type KskReport } from "../../audit/index.js";
import { readKeys, type KeysRead } from "../../health/cluster/key-state.js";
import { fetchReports } from "../../health/cluster/observe.js";
import { readMachine } from "../../health/cluster/viewer.js";
import { StreamReader } from "../../streams/access/read.js";

const pauseMs = 20_000;

/** It shares the snapshot of THSM_KEY with the service's status. */
export function kskAccountantOf(auditorFile: string, log: (text: string) => void): KskAccountant {
  return new KskAccountant(auditorFile, {
    log,
    sourcesOf: ({ cluster, config: { name } }, connection) => {
      const reader = new StreamReader(connection);
      let read: Promise<KeysRead> | undefined;
      return {
        reader,
        keys: async () => (await (read ??= readKeys({ cluster, name }, reader, undefined))).tracker,
        reports: async () => {
          const viewer = { ...(await readMachine(auditorFile)), connection };
          return (await fetchReports(viewer, cluster.servers.length)).reports;
        },
      };
    },
  });
}

export async function accountForKsks(
  auditorFile: string,
  log: (text: string) => void,
  onReport: (report: KskReport | undefined) => void,
): Promise<never> {
  const accountant = kskAccountantOf(auditorFile, log);
  // A restart must not end an alert until the first round is over.
  onReport(await readKskReport(auditorFile).catch(() => ({ version: 1, findings: [], zones: [] })));
  for (;;) {
    onReport(await accountant.round());
    await delay(pauseMs);
  }
}
