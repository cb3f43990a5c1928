/**
 * @module Tells custodians which keys will be locked after a restore. The notice is part of the request's reason, which the
 * fingerprint covers. It is only a claim: the restoring client obtains the whole key.
 */
import { cutReason } from "../../streams/wire/fields.js";
import type { BackupHead } from "./backup.js";

type Backup = Pick<BackupHead, "key" | "requires">;

export function withLockNotice(reason: string, locked: readonly Backup[]): string {
  const ids = locked.filter((one) => !willBeLocked("", one)).map(({ key }) => key.slice(0, 8));
  return ids.length === 0 ? reason : cutReason(`locks ${ids.join()}; ${reason}`);
}

export function willBeLocked(reason: string, { key, requires = [] }: Backup): boolean {
  const [, ids = ""] = /^locks ([0-9a-f,]+)/.exec(reason) ?? [];
  return requires.includes("guard") || ids.split(",").includes(key.slice(0, 8));
}
