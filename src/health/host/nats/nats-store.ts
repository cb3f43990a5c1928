/** @module Whether a NATS server can use its store, and whether that holds this cluster's streams. */
import { readdir, statfs } from "node:fs/promises";
import { join } from "node:path";
import { storageIn } from "../../../deployment/server-conf.js";
import { isMissing } from "../../../identity/secret-file.js";
import { keptStreams, streamNames } from "../../../streams/wire/subjects.js";
import type { DoctorRun } from "../doctor-run.js";
import { checkContents, checkDirectory, roughly } from "../files/directories.js";
import { shellQuote } from "../fix-commands.js";
import { readSystemFile } from "../services/processes.js";
import type { Service } from "../services/service.js";

/** `serverConf` is the text of that file. */
export async function checkStore(
  run: DoctorRun,
  store: string,
  serverConf: string,
  service?: Service,
): Promise<void> {
  await checkDirectory(run, { path: store, setting: "storeDir", isCreated: true, service });
  const used = await checkContents(run, store);
  const { bavail = Infinity, bsize = 1 } = (await statfs(store).catch(() => undefined)) ?? {};
  const servers = serverConf.split("nats-route:").length;
  const limit = 2 * (storageIn(serverConf, servers) ?? 0);
  if (limit > used + bavail * bsize) {
    const text = `JetStream may store ${roughly(limit)} (twice --storage), but the disk of ${store} has room for only ${roughly(used + bavail * bsize)}. A full disk disables JetStream: enlarge the disk, or keep the streams' capacities and any mirrors below its size (docs/operate/storage.md, “Stream capacity”)`;
    run.report("DISK_SMALL", text, `df -h ${shellQuote(store)}`);
  }

  const list = (...names: string[]): Promise<string[] | undefined> =>
    readdir(join(store, "jetstream/THSM/streams", ...names)).catch((error: unknown) =>
      isMissing(error) ? [] : undefined,
    );
  const streams = await list();
  // Other findings explain a directory that cannot be read, or a server.conf without the account.
  if (streams === undefined || !/^\s*THSM\b/m.test(serverConf)) return;
  const missing = keptStreams.filter((name) => !streams.includes(name));
  // The permissions name each node's consumer.
  const named = new Set(serverConf.match(/(?<=THSM_DEAL\.)[\w-]+/g));
  const consumers = (await list(streamNames.deals, "obs")) ?? [];
  const isForeign = consumers.length > 0 && !consumers.some((name) => named.has(name));
  if (missing.length === 0 && !isForeign) return;
  const state = `the store ${store} ${isForeign ? "has the streams of another cluster" : `lacks the streams ${missing.join(", ")}`}`;
  const volume = await findUnmountedVolume(store);
  // The replicas of a stream need not be on every server.
  if (servers > 1 && !isForeign && volume === undefined) {
    if (streams.length === 0)
      run.note(`${state}; if it had some, mount or put back the original store`);
    return;
  }
  const text = `${state}. Stop nats-server, and mount or put back the original store. Do not create the streams again. One of three servers copies a lost store from the others; otherwise see docs/repair/recovery.md. A new cluster gets its streams once all servers have joined`;
  const command =
    volume === undefined
      ? `findmnt -T ${shellQuote(store)}; lsblk -f`
      : `mount ${shellQuote(volume)}    # while nats-server is stopped`;
  run.report("STREAM_MISSING", text, command, store);
}

/** A mount point above `path` that /etc/fstab lists and that is not mounted. */
async function findUnmountedVolume(path: string): Promise<string | undefined> {
  const mounted = await listMountPoints("/proc/self/mounts");
  const listed = await listMountPoints("/etc/fstab");
  return listed.find((point) => `${path}/`.startsWith(`${point}/`) && !mounted.includes(point));
}

async function listMountPoints(table: string): Promise<string[]> {
  return (await readSystemFile(table)).match(/(?<=^[^#\s]+[ \t]+)\/\S*[^\s/]/gm) ?? [];
}
