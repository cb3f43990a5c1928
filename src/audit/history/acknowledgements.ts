/**
 * @module An auditor's acknowledgements are signed files beside its auditor.toml. They are not on a stream, because
 * they must outlast the loss of the store, and concern no other member.
 */
import { readdir, readFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import type { IdentityKey } from "../../identity/identity-key.js";
import { syncDirectory } from "../../identity/secret-file.js";
import type { Acknowledgement } from "../checks/acknowledged.js";
import { signedLine, writeSigned, type Bookkeeper } from "./signed-line.js";

const domain = "thsm/v1 acknowledgement\0";
const folder = "acknowledgements";

/** Ignores a file that is unreadable or that this auditor has not signed, so its findings are reported again. */
export async function readAcknowledgements(
  configFile: string,
  owner: Bookkeeper,
  onIgnored?: (path: string) => void,
): Promise<Acknowledgement[]> {
  const directory = join(dirname(configFile), folder);
  const lines = new Set<string>();
  for (const name of await readdir(directory).catch(() => [])) {
    if (!name.endsWith(".ack")) continue;
    const text = await readFile(join(directory, name), "utf8").catch(() => "");
    const line = signedLine(domain, text, owner);
    if (line === undefined) onIgnored?.(join(directory, name));
    else lines.add(line);
  }
  return [...lines]
    .map((line): Acknowledgement => JSON.parse(line))
    .filter(({ cluster, auditor }) => cluster === owner.cluster.name && auditor === owner.auditor);
}

/** Returns the new file's path. */
export async function writeAcknowledgement(
  configFile: string,
  what: Pick<Acknowledgement, "reason" | "findings">,
  { cluster, auditor }: Bookkeeper,
  key: IdentityKey,
): Promise<string> {
  const head = { version: 1, cluster: cluster.name, auditor, time: new Date().toISOString() };
  const path = join(dirname(configFile), folder, `${head.time.replaceAll(":", "")}.ack`);
  await writeSigned(path, domain, { ...head, ...what }, key);
  await syncDirectory(dirname(configFile));
  return path;
}
