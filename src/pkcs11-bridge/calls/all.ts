/** @module What the daemon does for each call. The bodies of replies are in docs/pkcs11-protocol.md. */
import type { Applications } from "../application.js";
import type { Calls } from "./call.js";
import { cryptoCalls } from "./crypto.js";
import { keyCalls, type KeyCallsOptions } from "./keys.js";
import { loginCalls } from "./login.js";
import { objectCalls } from "./objects.js";
import type { ObjectDirectory } from "../object-directory.js";
import type { OpName } from "../rpc/ops.js";

export interface CallsOptions extends KeyCallsOptions {
  readonly keepDestroyedDays?: number;
}

/** Each reads its body at once, and throws HsmError `ERR_INVALID_MESSAGE` for one that is none. */
export function allCalls(
  applications: Applications,
  directory: ObjectDirectory,
  options: CallsOptions,
): Calls<OpName> {
  return {
    ...loginCalls(applications),
    ...cryptoCalls(directory),
    ...objectCalls(directory, options.keepDestroyedDays),
    ...keyCalls(directory, options),
  };
}
