/** @module Root runs a member's commands as the user who owns that member's keys. */
import { HsmError, isDenial, reasonOf } from "../errors.js";
import { ownerOfMember } from "../process/config-user.js";
import { becomeUser, type Owner } from "../process/users.js";

let used: string | undefined;
let owner: Owner | undefined;

/**
 * Returns `configFile`. Root gives up its privileges here, for the rest of the process.
 * @throws as `userFor`
 */
export function actingFor(configFile: string): string {
  used = configFile;
  const found = ownerOfMember(configFile);
  if (found !== undefined) becomeUser((owner = found));
  return configFile;
}

/** The configuration that the command has used last. */
export function usedConfig(): string | undefined {
  return used;
}

/** Tells root why it could not use a file. */
export function withUserHint(error: unknown): unknown {
  if (owner === undefined || !isDenial(error)) return error;
  const text = `${reasonOf(error)}. Root runs this command as ${owner.name}, so that user must have access to the files that you name`;
  return new HsmError(error instanceof HsmError ? error.code : "ERR_INVALID_ARGUMENT", text, {
    cause: error,
  });
}
