/** @module What `thsm join` checks before it changes the number of NATS servers on a host that has the streams. */
import { once } from "node:events";
import { existsSync } from "node:fs";
import { statfs } from "node:fs/promises";
import { connect as connectTcp, type Socket } from "node:net";
import { join } from "node:path";
import { connect } from "node:tls";
import { agentFiles, hostAndPort, readAgentConfig } from "../../deployment/agent-config.js";
import { serversIn, type Bundle } from "../../deployment/bundle.js";
import { hostOf } from "../../deployment/nats-files.js";
import {
  awaitsStreams,
  filesIn,
  hasSingleStore,
  isCopied,
  streamFolder,
} from "../../deployment/server-store.js";
import { HsmError, reasonOf } from "../../base/errors.js";
import type { Host } from "./host.js";

const handshakeMs = 5000;

/** @throws HsmError `ERR_CONFLICT` if the bundle would lose the streams, or stop signing for longer than their copy takes */
export async function requireSafeGrowth({ dir, name }: Host, { file }: Bundle): Promise<void> {
  const path = join(dir, agentFiles.config);
  if (!existsSync(path)) return;
  const held = await readAgentConfig(path);
  const { storeDir, hosts, routePort } = held;
  const others = serversIn(file).filter((one) => one.name !== name);
  const hasStreams = hasSingleStore(storeDir);
  if (others.length + 1 < hosts.length) {
    // Until the copy is complete, the single server's store is current, so the server can go back to it.
    if (!hasStreams || !awaitsStreams(dir, held))
      refuse(
        "the bundle has fewer NATS servers than this cluster. Run thsm cluster bundle. If the workstation was restored from before the cluster grew, run thsm cluster rebuild",
      );
    const marker = join(dir, agentFiles.awaitStreams);
    if (await isCopied(marker))
      refuse(
        `the streams are already copied, and the new servers may have newer entries: start all three servers to finish. Only if their stores are lost, empty ${marker}`,
      );
    for (const peer of hosts.filter((one) => one !== held.host))
      if ((await failureOf(connectTcp(routePort, peer), "connect")) === undefined)
        refuse(`the NATS server at ${peer} still runs: erase both new servers before you go back`);
  }
  if (others.length === 0 || hosts.length > 1) return;
  if (!hasStreams) {
    // If the store is only hidden, as from a container without its volume, the clustered server would delete the streams.
    if (file.nats.isGrowing !== true) return;
    refuse(
      `${storeDir} has no streams, but the new servers wait for them. Run this command where that store is mounted. If it is lost, erase the new servers, restore plan.toml and cluster.bundle on the workstation, and see docs/repair/recovery.md`,
    );
  }
  if (file.nats.isGrowing !== true)
    refuse(
      `${storeDir} has the streams of a single server, but the bundle's servers do not wait for them. If those servers have the current streams, stop this one, and move its store aside`,
    );
  for (const other of others) {
    const route = { host: hostOf(other), port: routePort, ca: file.authorities[1] };
    const reason = await failureOf(connect(route), "secureConnect");
    if (reason !== undefined)
      refuse(
        `${other.name} does not answer at ${hostAndPort(hostOf(other), routePort)} (${reason}). Run thsm join on both new servers first, and open that port between all three`,
      );
  }
  const stored = await filesIn(streamFolder(storeDir, ""));
  // NATS keeps each upload on its disk while it unpacks it.
  const needed = 2 * stored.reduce((sum, { size }) => sum + size, 0);
  const disk = await statfs(storeDir);
  if (disk.bavail * disk.bsize < needed)
    refuse(
      `copying the streams needs ${Math.ceil(needed / 2 ** 20)} MiB of free space in ${storeDir}, and as much on the new servers: enlarge the file system`,
    );
}

/** Why the connection does not get that far, if it does not. */
async function failureOf(
  socket: Socket,
  event: "connect" | "secureConnect",
): Promise<string | undefined> {
  socket.on("error", () => undefined);
  return await once(socket, event, { signal: AbortSignal.timeout(handshakeMs) })
    .then(() => undefined, reasonOf)
    .finally(() => socket.destroy());
}

function refuse(text: string): never {
  throw new HsmError("ERR_CONFLICT", `nothing was changed: ${text}`);
}
