/** @module What `thsm join` checks before it changes the number of NATS servers on a host that has the streams. */
import { once } from "node:events";
import { existsSync } from "node:fs";
import { statfs } from "node:fs/promises";
import { join } from "node:path";
import { connect } from "node:tls";
import { agentFiles, hostAndPort, readAgentConfig } from "../../deployment/agent-config.js";
import { serversIn, type Bundle } from "../../deployment/bundle.js";
import { hostOf } from "../../deployment/nats-files.js";
import {
  awaitsStreams,
  filesIn,
  hasSingleStore,
  streamFolder,
} from "../../deployment/server-store.js";
import { HsmError, reasonOf } from "../../errors.js";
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
  // Until the copy is complete, the single server's store is current, so the server can go back to it.
  if (others.length + 1 < hosts.length && !(hasStreams && awaitsStreams(dir, held)))
    refuse(
      "the bundle has fewer NATS servers than this cluster, so it is outdated. Run thsm cluster bundle",
    );
  if (others.length === 0 || hosts.length > 1 || !hasStreams) return;
  if (file.nats.isGrowing !== true)
    refuse(
      `${storeDir} has the streams of a single server, but the bundle's servers do not wait for them. If those servers have the current streams, stop this one, and move its store aside`,
    );
  for (const other of others) {
    const reason = await routeFailure(hostOf(other), routePort, file.authorities[1]);
    if (reason !== undefined)
      refuse(
        `${other.name} does not answer at ${hostAndPort(hostOf(other), routePort)} (${reason}). Run thsm join on both new servers first, and open that port between all three`,
      );
  }
  const stored = await filesIn(streamFolder(storeDir, ""));
  const [needed, disk] = [stored.reduce((sum, { size }) => sum + size, 0), await statfs(storeDir)];
  if (disk.bavail * disk.bsize < 1.1 * needed)
    refuse(
      `${storeDir} lacks room for a second copy of the streams, which take ${Math.ceil(needed / 2 ** 20)} MiB: enlarge its file system`,
    );
}

/** Why no server with a certificate from this CA answers there, if none does. */
async function routeFailure(
  host: string,
  port: number,
  ca: string | undefined,
): Promise<string | undefined> {
  const socket = connect({ host, port, ca }).on("error", () => undefined);
  return await once(socket, "secureConnect", { signal: AbortSignal.timeout(handshakeMs) })
    .then(() => undefined, reasonOf)
    .finally(() => socket.destroy());
}

function refuse(text: string): never {
  throw new HsmError("ERR_CONFLICT", `nothing was changed: ${text}`);
}
