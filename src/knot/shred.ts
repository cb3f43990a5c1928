/** @module Destroys those of Knot's key files that no zone needs, and whose keys the cluster cannot lose. */
import { HsmError } from "../base/errors.js";
import { explainExit, runProgram } from "../base/process/run-program.js";
import { signingSeconds, type Control } from "./control.js";
import type { TokenKey } from "./fit.js";
import { isSameKey, listKnotKeys, type KnotKey, type KnotKeys } from "./key-files.js";

export interface SavedKey extends TokenKey {
  /** Why the key is not safe in the cluster now. Undefined if it is. */
  readonly danger: string | undefined;
  /** The custodians have opened its current backup in a rehearsal. */
  readonly isRehearsed: boolean;
}

export interface KeyFiles extends KnotKeys {
  /** The zones whose keys Knot has just loaded from a token. */
  readonly moved: ReadonlySet<string>;
}

export interface Shredding {
  readonly destroyed: number;
  /** `name` is a zone, or else a file. */
  readonly kept: readonly { readonly name: string; readonly reason: string }[];
}

/** Call this as Knot's user. It can take as long as signing the zones. @throws HsmError `ERR_NAME_SERVER` */
export async function surveyKeyFiles(control: Control): Promise<KeyFiles> {
  const listed = await listKnotKeys(control);
  const { onToken } = listed;
  // After a reload, Knot keeps serving a zone even if it cannot log in to the token.
  const moved = new Set(onToken).difference(await control.completeFor("zone-keys-load", onToken));
  return { ...listed, moved };
}

/** Call this as Knot's user, with a `token` that was read after the survey. @throws HsmError `ERR_NAME_SERVER` */
export async function shredKeyFiles(
  { keys, strays, moved }: KeyFiles,
  token: readonly SavedKey[],
): Promise<Shredding> {
  const stored = keys.filter(({ paths }) => paths.length > 0);
  const byId = Map.groupBy(token, ({ id }) => id);
  const reasons = new Map<string, string>();
  for (const key of stored) {
    const reason = findReasonToKeep(key, byId.get(key.id) ?? [], moved);
    if (reason !== undefined) for (const zone of key.zones) reasons.getOrInsert(zone, reason);
  }
  // A zone can return to its files only with all of them. The loop also visits the zones that it adds.
  const byZone = Map.groupBy(
    stored.flatMap((key) => key.zones.map((zone) => ({ zone, key }))),
    ({ zone }) => zone,
  );
  const needed = new Set<KnotKey>();
  for (const zone of reasons.keys())
    for (const { key } of byZone.get(zone) ?? []) {
      if (needed.has(key)) continue;
      needed.add(key);
      for (const other of key.zones) reasons.getOrInsert(other, sharing);
    }
  const spent = stored.flatMap((key) => (needed.has(key) ? [] : key.paths));
  // Without renaming, an interruption leaves a file that the next run knows.
  const command = ["-0r", "shred", "--force", "--remove=unlink", "--"];
  const options = { input: spent.map((path) => `${path}\0`).join(""), seconds: signingSeconds };
  const failure = explainExit(await runProgram("xargs", command, options));
  if (failure !== undefined) throw new HsmError("ERR_NAME_SERVER", `shred failed: ${failure}`);
  const kept = Array.from(reasons, ([name, reason]) => ({ name, reason }));
  kept.push(...strays.map((name) => ({ name, reason: unknown })));
  return { destroyed: spent.length, kept };
}

const sharing = "a zone that keeps its files has one of the same keys";
const unknown =
  "no zone has this key, so the file may be its only copy. If you do not need it, run shred -u on it";

function findReasonToKeep(
  key: KnotKey,
  held: readonly SavedKey[],
  moved: ReadonlySet<string>,
): string | undefined {
  if (held.length === 0 || !held.every((one) => isSameKey(key, Buffer.from(one.key, "base64"))))
    return "the token lacks a key. Run thsm knot import";
  if (!key.zones.every((zone) => moved.has(zone)))
    return "Knot does not sign the zone through the token alone";
  // Any client of the token can add a key with the same id and tag.
  const [danger] = held.flatMap((one) => one.danger ?? []);
  if (danger !== undefined) return `a key is ${danger}. Run thsm status`;
  if (!held.every(({ isRehearsed }) => isRehearsed))
    return "a key's backup has had no rehearsal. Run thsm backup restore --rehearse";
  return undefined;
}
