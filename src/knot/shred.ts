/** @module Destroys those of Knot's key files that no zone needs, and whose keys the cluster cannot lose. */
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { HsmError } from "../base/errors.js";
import { explainExit, runProgram } from "../base/process/run-program.js";
import { signingSeconds, type Control } from "./control.js";
import type { SavedKey } from "./fit.js";
import { isSameKey, listKnotKeys, type KnotKey } from "./key-files.js";

export interface Shredding {
  readonly destroyed: number;
  /** `name` is the key's zone, or else the file. */
  readonly kept: readonly { readonly name: string; readonly reason: string }[];
}

/** Call this as Knot's user. @throws HsmError `ERR_NAME_SERVER` */
export async function shredKeyFiles(
  control: Control,
  token: readonly SavedKey[],
): Promise<Shredding> {
  const { keys, directory, onToken } = await listKnotKeys(control);
  // After a reload, Knot keeps serving a zone even if it cannot log in to the token.
  const moved = new Set(onToken).difference(await control.completeFor("zone-keys-load", onToken));
  const byPath = new Map(keys.map((key) => [key.path, key]));
  const byId = Map.groupBy(token, ({ id }) => id);
  const [spent, kept] = [[] as string[], [] as Shredding["kept"][number][]];
  for (const name of await readdir(directory)) {
    const path = join(directory, name);
    const key = byPath.get(path);
    const reason = key
      ? findReasonToKeep(key, byId.get(key.id) ?? [], moved)
      : "no zone has this key, so the file may be its only copy";
    if (reason === undefined) spent.push(`${path}\0`);
    else kept.push({ name: key?.zones[0] ?? path, reason });
  }
  const options = { input: spent.join(""), seconds: signingSeconds };
  const failure = explainExit(await runProgram("xargs", ["-0r", "shred", "-uf", "--"], options));
  if (failure !== undefined) throw new HsmError("ERR_NAME_SERVER", `shred failed: ${failure}`);
  return { destroyed: spent.length, kept };
}

function findReasonToKeep(
  key: KnotKey,
  held: readonly SavedKey[],
  moved: ReadonlySet<string>,
): string | undefined {
  if (held.length === 0 || !held.every((one) => isSameKey(key, Buffer.from(one.key, "base64"))))
    return "the token lacks a key. Run thsm knot import";
  if (!key.zones.every((zone) => moved.has(zone)))
    return "Knot does not sign the zone through the token";
  if (!held.some(({ isSafe }) => isSafe))
    return "a key lacks a share or a backup, or is being deleted. Run thsm status";
  if (key.isKsk && !held.some(({ isSafe, isRehearsed }) => isSafe && isRehearsed))
    return "the KSK's backup has had no rehearsal. Run thsm backup restore --rehearse --imported";
  return undefined;
}
