/** @module Finds the private keys of all zones in Knot's KASP database, and opens their files without reading them. */
import { constants, existsSync } from "node:fs";
import type { FileHandle } from "node:fs/promises";
import { join } from "node:path";
import { keyTagOf } from "../dns/dnskey.js";
import { keymgrZone } from "../dns/names.js";
import { HsmError } from "../base/errors.js";
import { open } from "../base/process/files.js";
import { runTool, statesIn, textOf, type Control } from "./control.js";
import { keyLinesIn } from "./key-lines.js";

export interface KnotKey {
  readonly id: string;
  /** The zones that share the key. */
  readonly zones: string[];
  readonly tag: number;
  readonly algorithm: number;
  /** It is the KSK of one of those zones. */
  isKsk: boolean;
  readonly path: string;
}

export interface KnotKeys<Key = KnotKey> {
  readonly keys: readonly Key[];
  /** Where Knot keeps its key files. */
  readonly directory: string;
  /** The zones for which Knot may generate another key file at any time. */
  readonly rolling: readonly string[];
  /** The zones that Knot has loaded, and whose policy names a token. */
  readonly onToken: readonly string[];
}

export interface OpenKey extends KnotKey {
  /** Undefined if the file does not exist. The caller closes it. */
  readonly file: FileHandle | undefined;
}

/** Call this as Knot's user, who chooses the paths. @throws HsmError `ERR_NAME_SERVER` */
export async function listKnotKeys(control: Control): Promise<KnotKeys> {
  const settings = await control.settings();
  const [rolling, onToken]: [string[], string[]] = [[], []];
  for (const [name, state] of statesIn(await control.read("zone-status"))) {
    const zone = settings.zone(name, state.get("catalog"));
    if (zone.get("dnssec-signing") !== "on") continue;
    const policy = settings.policyOf(zone);
    if (settings.get("keystore", "backend", policy.get("keystore")) !== "pkcs11") {
      if (policy.get("manual") !== "on") rolling.push(name);
    } else if (/^\d/.test(state.get("serial") ?? "")) onToken.push(name);
  }
  const kasp = settings.database("kasp");
  const directory = join(kasp, "keys");
  const keymgr = async (...args: string[]): Promise<string> =>
    textOf("keymgr", await runTool("keymgr", ["-D", kasp, "-e", ...args]));
  const keys = new Map<string, KnotKey>();
  for (const zone of (await keymgr("-l")).match(/\S+/g) ?? []) {
    const list = await keymgr(keymgrZone(zone), "list");
    for (const { id, tag, algorithm, ksk, isPublicOnly } of keyLinesIn(list)) {
      if (isPublicOnly) continue;
      const path = join(directory, `${id}.pem`);
      const first = { id, zones: [], tag, algorithm: Number(algorithm), isKsk: false, path };
      const key = keys.getOrInsert(id, first);
      key.zones.push(zone);
      key.isKsk ||= ksk;
    }
  }
  if (keys.size === 0) throw new HsmError("ERR_NAME_SERVER", `Knot has no private key in ${kasp}`);
  return { keys: [...keys.values()], directory, rolling, onToken };
}

/** As `listKnotKeys`. */
export async function openKeyFiles(control: Control): Promise<KnotKeys<OpenKey>> {
  const listed = await listKnotKeys(control);
  const keys: OpenKey[] = [];
  // Without O_NONBLOCK, opening a FIFO would wait for a writer.
  for (const key of listed.keys)
    keys.push({
      ...key,
      file: existsSync(key.path) ? await open(key.path, constants.O_NONBLOCK) : undefined,
    });
  return { ...listed, keys };
}

/** `key` is a DNSKEY record's public key. The token stores no flags, so these are a ZSK's and a KSK's, also after a revocation. */
export function isSameKey({ algorithm, tag }: KnotKey, key: Uint8Array): boolean {
  return [256, 257, 384, 385].some((flags) => keyTagOf({ flags, algorithm, key }) === tag);
}
