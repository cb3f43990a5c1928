/** @module What a call must fail with. */
import { expect } from "chai";
import { HsmError, type HsmErrorCode } from "../../src/base/errors.js";

/** Resolves to the error of `work`, which must be an HsmError of this code. */
export async function failure(
  work: Promise<unknown> | (() => unknown),
  code: HsmErrorCode,
): Promise<HsmError> {
  const done = typeof work === "function" ? Promise.resolve().then(work) : work;
  const error = await rejection(done, HsmError);
  expect(error.code, error.message).to.equal(code);
  return error;
}

/** The error of the given class that `action` rejects with; fails when it does not. */
export async function rejection<E extends Error>(
  action: Promise<unknown>,
  type: abstract new (...args: never[]) => E,
): Promise<E> {
  let value: unknown;
  try {
    value = await action;
  } catch (error) {
    if (error instanceof type) return error;
    throw error;
  }
  throw new Error(`expected a ${type.name}, got a result: ${String(value)}`);
}

/** The code of the HsmError that `action` rejects with. */
export async function codeOf(action: Promise<unknown>): Promise<string> {
  return (await rejection(action, HsmError)).code;
}
