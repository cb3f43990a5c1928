/** @module Finds the private keys of all zones in Knot's KASP database, and opens their files without reading them. */
import { constants } from "node:fs";
import { realpath, type FileHandle } from "node:fs/promises";
import { basename, join, resolve } from "node:path";
import { keyTagOf } from "../dns/dnskey.js";
import { keymgrZone } from "../dns/names.js";
import { HsmError } from "../base/errors.js";
import { open } from "../base/process/files.js";
import { listIfPresent } from "../identity/secret-file.js";
import { runTool, statesIn, textOf, type Control } from "./control.js";
import { keyLinesIn } from "./key-lines.js";
import type { KnotSettings } from "./settings.js";

export interface KnotKey {
  readonly id: string;
  /** The zones that share the key. */
  readonly zones: string[];
  readonly tag: number;
  readonly algorithm: number;
  /** It is the KSK of one of those zones. */
  isKsk: boolean;
  /** Its files, in any of the directories. */
  readonly paths: readonly string[];
}

export interface KnotKeys<Key = KnotKey> {
  readonly keys: readonly Key[];
  readonly directories: readonly string[];
  /** The files that look like a key, or like a copy of one, and are no zone's. */
  readonly strays: readonly string[];
  /** The zones for which Knot may generate another key file at any time. */
  readonly rolling: readonly string[];
  /** The zones that Knot has loaded, and whose policy names only tokens. */
  readonly onToken: readonly string[];
}

export interface OpenKey extends KnotKey {
  /** Undefined if the key has no file. The caller closes it. */
  readonly file: FileHandle | undefined;
}

/**
 * The directories of all keystores with files, including unused ones and the default one, and their files by name.
 * @throws HsmError if a directory exists and cannot be read
 */
export async function findKeyFiles(
  settings: KnotSettings,
): Promise<{ directories: string[]; files: Map<string, string[]> }> {
  const named = [...settings.section("keystore").values()].flatMap((keystore) =>
    keystore.get("backend") === "pkcs11" ? [] : (keystore.get("config") ?? []),
  );
  const kasp = settings.database("kasp");
  const directories = [...new Set(["keys", ...named].map((one) => resolve(kasp, one)))];
  const paths: string[] = [];
  const seen = new Set<string>();
  for (const directory of directories) {
    const names = await listIfPresent(directory);
    // Through a link, two keystores can have one directory.
    const real = names.length > 0 ? await realpath(directory) : directory;
    if (seen.has(real)) continue;
    seen.add(real);
    for (const name of names) if (name.includes(".pem")) paths.push(join(directory, name));
  }
  return { directories, files: Map.groupBy(paths, (path) => basename(path)) };
}

/** Call this as Knot's user, who chooses the paths. @throws HsmError `ERR_NAME_SERVER` */
export async function listKnotKeys(control: Control): Promise<KnotKeys> {
  const settings = await control.settings();
  const [rolling, onToken]: [string[], string[]] = [[], []];
  for (const [name, state] of statesIn(await control.read("zone-status"))) {
    const zone = settings.zone(name, state.get("catalog"));
    if (zone.get("dnssec-signing") !== "on") continue;
    const policy = settings.policyOf(zone);
    const backends = settings
      .listIn(policy.get("keystore") ?? "default")
      .map((id) => settings.get("keystore", "backend", id));
    if (backends.some((backend) => backend !== "pkcs11")) {
      if (policy.get("manual") !== "on") rolling.push(name);
    } else if (/^\d/.test(state.get("serial") ?? "")) onToken.push(name);
  }
  const kasp = settings.database("kasp");
  const { directories, files } = await findKeyFiles(settings);
  const keymgr = async (...args: string[]): Promise<string> =>
    textOf("keymgr", await runTool("keymgr", ["-D", kasp, "-e", ...args]));
  const keys = new Map<string, KnotKey>();
  for (const zone of (await keymgr("-l")).match(/\S+/g) ?? []) {
    const list = await keymgr(keymgrZone(zone), "list");
    for (const { id, tag, algorithm, ksk, isPublicOnly } of keyLinesIn(list)) {
      if (isPublicOnly) continue;
      const paths = files.get(`${id}.pem`) ?? [];
      const first = { id, zones: [], tag, algorithm: Number(algorithm), isKsk: false, paths };
      const key = keys.getOrInsert(id, first);
      key.zones.push(zone);
      key.isKsk ||= ksk;
    }
  }
  if (keys.size === 0) throw new HsmError("ERR_NAME_SERVER", `Knot has no private key in ${kasp}`);
  for (const id of keys.keys()) files.delete(`${id}.pem`);
  const strays = [...files.values()].flat();
  return { keys: [...keys.values()], directories, strays, rolling, onToken };
}

/** As `listKnotKeys`. */
export async function openKeyFiles(control: Control): Promise<KnotKeys<OpenKey>> {
  const listed = await listKnotKeys(control);
  const keys: OpenKey[] = [];
  // Without O_NONBLOCK, opening a FIFO would wait for a writer.
  for (const key of listed.keys) {
    const [path] = key.paths;
    keys.push({ ...key, file: path ? await open(path, constants.O_NONBLOCK) : undefined });
  }
  return { ...listed, keys };
}

/** `key` is a DNSKEY record's public key. The token stores no flags, so these are a ZSK's and a KSK's, also after a revocation. */
export function isSameKey({ algorithm, tag }: KnotKey, key: Uint8Array): boolean {
  return [256, 257, 384, 385].some((flags) => keyTagOf({ flags, algorithm, key }) === tag);
}
