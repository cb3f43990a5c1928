/** @module The handlers of all calls. docs/reference/pkcs11-protocol.md describes the reply bodies. */
import type { Applications } from "../application.js";
import type { Calls } from "./call.js";
import { cryptoCalls } from "./crypto.js";
import { keyCalls, type KeyCallsOptions } from "./keys.js";
import { loginCalls } from "./login.js";
import { objectCalls } from "./objects.js";
import type { ObjectDirectory } from "../object-directory.js";
import type { OpName } from "../rpc/ops.js";

interface CallsOptions extends KeyCallsOptions {
  readonly keepDestroyedDays?: number;
}

/** Each handler parses its body synchronously, and throws HsmError `ERR_INVALID_MESSAGE` if it is malformed. */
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
