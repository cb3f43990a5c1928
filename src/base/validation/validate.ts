/**
 * @module The single validation boundary for untrusted data. Plain data becomes a validated instance of a
 * message or configuration class, or an `HsmError` is thrown.
 */
import { HsmError, unlessRefused, type HsmErrorCode } from "../errors.js";
import { strictUtf8 } from "../util/encoding.js";
import { isCertainlyValid } from "./validate-fast.js";
import { Validator, type ValidationError } from "./validators.js";

/**
 * A `type` filled from `plain` and checked against its class-validator decorators.
 * Unknown properties are refused, not dropped: a typo in a configuration must not pass silently.
 * @throws HsmError `code`, with every wrong field named.
 */
export function validated<T extends object>(
  type: new () => T,
  plain: unknown,
  code: HsmErrorCode,
): T {
  if (typeof plain !== "object" || plain === null || Array.isArray(plain)) {
    throw new HsmError(code, `${type.name}: expected an object`);
  }
  const value = new type();
  for (const key of Object.keys(plain)) {
    // A fresh instance owns exactly its declared fields, so this also refuses "__proto__" and
    // "hasOwnProperty", which class-validator's own whitelist lets through.
    if (!Object.hasOwn(value, key)) {
      throw new HsmError(code, `${type.name}: unknown property ${JSON.stringify(key)}`);
    }
  }
  Object.assign(value, plain);
  let errors: ValidationError[];
  try {
    if (isCertainlyValid(type, value)) return value;
    errors = new Validator().validateSync(value, {
      whitelist: true,
      forbidNonWhitelisted: true,
      forbidUnknownValues: true,
    });
  } catch (cause) {
    // Validators coerce values to strings and numbers, which throws for JSON such as {"toString":1}.
    throw new HsmError(code, `${type.name}: a property has a value of the wrong type`, { cause });
  }
  if (errors.length > 0) {
    const wrong = errors.map((error) =>
      Object.hasOwn(plain, error.property) ? describe(error) : `${error.property} is missing`,
    );
    throw new HsmError(code, `${type.name}: ${wrong.join("; ")}`);
  }
  return value;
}

/** Like `validated`, for data to which later releases may add fields. Those are dropped. */
export function validatedKnown<T extends object>(
  type: new () => T,
  plain: unknown,
  code: HsmErrorCode,
): T {
  return validated(type, knownFields(type, plain), code);
}

/** It never enumerates `plain`, which may be a string or a list of millions. */
export function knownFields(type: new () => object, plain: unknown): object {
  const given: object = Object(plain);
  const names = Object.keys(new type()).filter((name) => Object.hasOwn(given, name));
  return Object.fromEntries(names.map((name) => [name, Reflect.get(given, name)]));
}

/** Whether `validatedKnown` accepts it. */
export function isValid(type: new () => object, plain: unknown): boolean {
  return unlessRefused(() => validatedKnown(type, plain, "ERR_INVALID_MESSAGE")) !== undefined;
}

/**
 * The value in `bytes`: strict UTF-8, then JSON.
 * @throws HsmError `ERR_INVALID_MESSAGE`
 */
export function parseJson(bytes: Uint8Array): unknown {
  try {
    return JSON.parse(strictUtf8.decode(bytes));
  } catch (cause) {
    throw new HsmError("ERR_INVALID_MESSAGE", "payload is not UTF-8 JSON", { cause });
  }
}

/** Undefined unless the bytes are JSON that `validated` accepts. */
export function parseIfValid<T extends object>(
  type: new () => T,
  bytes: Uint8Array,
): T | undefined {
  return unlessRefused(() => validated(type, parseJson(bytes), "ERR_INVALID_MESSAGE"));
}

function describe(error: ValidationError): string {
  return Object.values(error.constraints ?? { nested: `${error.property} is invalid` }).join(", ");
}
