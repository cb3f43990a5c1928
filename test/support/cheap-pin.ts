/** @module Identities whose PIN is quick to check. Tests log in hundreds of times, and each login runs scrypt. */
import { cost } from "../../src/identity/pin-encryption.js";

const { scryptN } = cost;
let users = 0;

/** Identities that `create` makes in this process get the lowest cost that programs accept from a file. */
export async function withCheapPin<T>(create: () => Promise<T>): Promise<T> {
  users += 1;
  cost.scryptN = 1024;
  try {
    return await create();
  } finally {
    if (--users === 0) cost.scryptN = scryptN;
  }
}
