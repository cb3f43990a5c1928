/**
 * The flags that back a key up to custodians, shared by the commands that deal keys.
 *
 * @module
 */
import { InvalidArgumentError } from "commander";
import type { BackupWish } from "../../client/index.js";
import { readCustodian } from "../../keys/custodians/key-file.js";
import { HsmError } from "../../base/errors.js";
import { majorityOf } from "../../base/util/threshold.js";
import { printMessage } from "../../base/process/terminal.js";
import type { Input, Parsed } from "../row.js";
import { omitUndefined } from "../../base/util/defined-fields.js";

export const backupFlags: {
  "--custodians <files...>": string;
  "--custodian-threshold <m>": Parsed<number>;
  "--backup <dir>": string;
} = {
  "--custodians <files...>":
    "back the key up to these custodians (NAME.custodian.toml files), who can together restore it without the nodes",
  "--custodian-threshold <m>": {
    help: "number of custodians needed to restore the key, at least 2 (default: a majority)",
    parse: parseCustodianThreshold,
  },
  "--backup <dir>": "directory for the encrypted backup (required with --custodians)",
};

/** @throws HsmError `ERR_INVALID_ARGUMENT`, `ERR_INVALID_CONFIG`, `ERR_UNTRUSTED_FILE` */
export async function backupIn(flags: Input<typeof backupFlags>): Promise<{ backup?: BackupWish }> {
  const { custodians: files, custodianThreshold: opening, backup: directory } = flags;
  if (files === undefined && directory === undefined && opening === undefined) return {};
  if (files === undefined || directory === undefined) {
    throw new HsmError("ERR_INVALID_ARGUMENT", "a backup needs both --custodians and --backup");
  }
  const custodians = await Promise.all(files.map(readCustodian));
  if ((opening ?? majorityOf(custodians.length)) === custodians.length) {
    printMessage(
      `note: all ${custodians.length} custodians are needed: if one of them loses their key file or code, the backup cannot be opened`,
    );
  }
  return { backup: { custodians, directory, ...omitUndefined({ opening }) } };
}

function parseCustodianThreshold(text: string): number {
  if (/^\d{1,2}$/.test(text) && Number(text) >= 2) return Number(text);
  throw new InvalidArgumentError(
    "expected 2 or more: a single custodian must not be able to restore a key",
  );
}
