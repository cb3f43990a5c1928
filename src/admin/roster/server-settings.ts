/** @module How `thsm cluster change` sets the servers' common settings, or takes them from the running servers. */
import { requireAgentSettings } from "../../deployment/agent-config.js";
import { ofRole, serverSettingsOf, type ClusterPlan } from "../../deployment/cluster-plan.js";
import {
  agreedSettings,
  commonSettings,
  differingServers,
  isComplete,
  ServerSettingsFile,
  settingFlags,
  stricter,
  type CommonSettings,
} from "../../deployment/server-settings.js";
import { operatorFile, type Workstation } from "../../deployment/workstation.js";
import { clusterStatus } from "../../health/index.js";
import { HsmError, unlessRefused } from "../../base/errors.js";
import { printMessage, printWarning } from "../../base/process/terminal.js";
import { validated } from "../../base/validation/validate.js";

export interface ServerFlags extends CommonSettings {
  readonly serverSettings?: boolean;
}

export function changesServerSettings(flags: ServerFlags): boolean {
  return flags.serverSettings === true || Object.keys(commonSettings(flags)).length > 0;
}

/** Writes nothing. @throws HsmError `ERR_CONFLICT`, `ERR_INVALID_ARGUMENT`, `ERR_INVALID_CONFIG` */
export async function planWithServerSettings(
  { plan, parts, reached }: Workstation,
  flags: ServerFlags,
): Promise<ClusterPlan> {
  // A server must be replaceable while the others fail.
  const status =
    reached && (await clusterStatus(operatorFile(plan), { isQuick: true }).catch(() => undefined));
  const { agents = [] } = status ?? {};
  const agreed = agreedSettings(agents, ofRole(parts, "server").length);
  // A value that servers.toml cannot hold would make the workstation unusable.
  const running = commonSettings(
    unlessRefused(() => validated(ServerSettingsFile, agreed, "ERR_INVALID_MESSAGE")),
  );
  if (flags.serverSettings && !isComplete(commonSettings(running, flags))) {
    throw new HsmError(
      "ERR_CONFLICT",
      "most NATS servers must run this release, with the same settings: see thsm status, or specify --when-full, --retention, --storage and --key-storage instead of --server-settings",
    );
  }
  const first = commonSettings(
    running,
    // False sizes must not reach or block a replacement.
    { storage: plan.serverSettings?.storage, keyStorage: plan.serverSettings?.keyStorage },
  );
  const known = commonSettings(
    plan.serverSettings,
    stricter(serverSettingsOf(plan), flags.serverSettings ? running : first),
  );
  const before = settingFlags(serverSettingsOf(plan));
  if (settingFlags(serverSettingsOf({ ...plan, serverSettings: known })) !== before)
    printWarning(`the running servers report higher settings, which replace ${before}`);
  const { storage: old = 0, keyStorage: part = 0 } = serverSettingsOf({
    ...plan,
    serverSettings: known,
  });
  // As in `thsm agent set`, so that the same flag has the same result there.
  const grown = flags.keyStorage && old + Math.max(0, flags.keyStorage - part);
  const changed = { ...plan, serverSettings: commonSettings(known, { storage: grown }, flags) };
  const next = serverSettingsOf(changed);
  const { storage = 0, keyStorage = 0 } = next;
  requireAgentSettings({ hosts: ["localhost"], port: 4222, storage });
  const least = Math.max(keyStorage + 1, (flags.storage && running.storage) ?? 0);
  if (storage < least) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `a new server could not hold the streams: specify a --storage of at least ${Math.ceil(least / 2 ** 20)}MiB`,
    );
  }
  printMessage(`a new or replaced NATS server starts with ${settingFlags(next)}, and no blocks`);
  for (const text of differingServers(agents, next, "the workstation")) printWarning(text);
  if (!isComplete(running))
    printWarning(
      "cannot compare all of these settings with the running servers. If you have chosen others with thsm agent set, give them to thsm cluster change before a new server joins, or repeat thsm agent set there",
    );
  // The loss of servers.toml must not bring `evict` back.
  const { whenFull: _, ...rest } = changed;
  return next.whenFull === "evict" ? { ...rest, whenFull: "evict" } : rest;
}
