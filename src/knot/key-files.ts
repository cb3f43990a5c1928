/** @module Finds the private keys of all zones in Knot's KASP database, and opens their files without reading them. */
import { constants, existsSync } from "node:fs";
import type { FileHandle } from "node:fs/promises";
import { join } from "node:path";
import { keymgrZone } from "../dns/names.js";
import { HsmError } from "../base/errors.js";
import { open } from "../base/process/files.js";
import { runTool, statesIn, textOf, type Control } from "./control.js";
import { keyLinesIn } from "./key-lines.js";

export interface KnotKey {
  readonly id: string;
  /** The first of the zones that share the key. */
  readonly zone: string;
  readonly tag: number;
  readonly algorithm: number;
  readonly path: string;
  /** Undefined if the file does not exist. The caller closes it. */
  readonly file: FileHandle | undefined;
}

export interface KeyFiles {
  readonly keys: readonly KnotKey[];
  /** The zones for which Knot may generate another key file at any time. */
  readonly rolling: readonly string[];
}

/** Call this as Knot's user, who chooses the paths. @throws HsmError `ERR_NAME_SERVER` */
export async function openKeyFiles(control: Control): Promise<KeyFiles> {
  const settings = await control.settings();
  const rolling = [...statesIn(await control.read("zone-status"))].flatMap(([name, state]) => {
    const zone = settings.zone(name, state.get("catalog"));
    const policy = settings.policyOf(zone);
    const isSettled =
      settings.get("keystore", "backend", policy.get("keystore")) === "pkcs11" ||
      policy.get("manual") === "on";
    return zone.get("dnssec-signing") === "on" && !isSettled ? name : [];
  });
  const kasp = settings.database("kasp");
  const keymgr = async (...args: string[]): Promise<string> =>
    textOf("keymgr", await runTool("keymgr", ["-D", kasp, "-e", ...args]));
  const keys = new Map<string, KnotKey>();
  for (const zone of (await keymgr("-l")).match(/\S+/g) ?? []) {
    const list = await keymgr(keymgrZone(zone), "list");
    for (const { id, tag, algorithm, isPublicOnly } of keyLinesIn(list)) {
      if (keys.has(id) || isPublicOnly) continue;
      const path = join(kasp, "keys", `${id}.pem`);
      // Without O_NONBLOCK, opening a FIFO would wait for a writer.
      const file = existsSync(path) ? await open(path, constants.O_NONBLOCK) : undefined;
      keys.set(id, { id, zone, tag, algorithm: Number(algorithm), path, file });
    }
  }
  if (keys.size === 0) throw new HsmError("ERR_NAME_SERVER", `Knot has no private key in ${kasp}`);
  return { keys: [...keys.values()], rolling };
}
