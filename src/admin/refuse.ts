/** @module Ends a command whose arguments cannot be used. */
import { HsmError } from "../base/errors.js";

/** @throws HsmError `ERR_INVALID_ARGUMENT` */
export function refuse(text: string): never {
  throw new HsmError("ERR_INVALID_ARGUMENT", text);
}
