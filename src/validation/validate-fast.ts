/**
 * @module A fast path for class-validator, whose interpreter costs more than an Ed25519 verification on a
 * message of twenty fields. It can only accept. Invalid values and unknown decorators go to class-validator,
 * which decides and reports the errors.
 */
import { getMetadataStorage } from "./validators.js";

type Check = (object: object) => boolean;

interface Compiled {
  readonly properties: ReadonlySet<string>;
  readonly checks: readonly Check[];
}

const compiled = new WeakMap<object, Compiled | "unknown">();

/** Whether `value`, an instance of `type`, passes every decorator and has no property without one. */
export function isCertainlyValid<T extends object>(type: new () => T, value: T): boolean {
  let of = compiled.get(type);
  if (of === undefined) compiled.set(type, (of = compile(type)));
  if (of === "unknown") return false;
  for (const key of Object.keys(value)) if (!of.properties.has(key)) return false;
  for (const check of of.checks) if (!check(value)) return false;
  return true;
}

function compile(type: new () => object): Compiled | "unknown" {
  const storage = getMetadataStorage();
  const byProperty = storage.groupByPropertyName(
    storage.getTargetValidationMetadatas(type, "", false, false),
  );
  const checks: Check[] = [];
  for (const [property, list] of Object.entries(byProperty)) {
    const conditions: ((object: object, value: unknown) => unknown)[] = [];
    const own: ((object: object, value: unknown) => boolean)[] = [];
    for (const { type: kind, constraints = [], constraintCls, each, ...rest } of list) {
      if (rest.validateIf !== undefined) return "unknown";
      if (kind === "conditionalValidation") {
        conditions.push(constraints[0]);
        continue;
      }
      if (kind !== "customValidation") return "unknown";
      for (const { instance, async } of storage.getTargetValidatorConstraints(constraintCls)) {
        if (async) return "unknown";
        own.push((object, value) => {
          const args = { value, object, property, constraints, targetName: type.name };
          if (!each) return instance.validate(value, args) === true;
          return (
            Array.isArray(value) && value.every((one) => instance.validate(one, args) === true)
          );
        });
      }
    }
    checks.push((object) => {
      const value: unknown = Reflect.get(object, property);
      for (const condition of conditions) if (!condition(object, value)) return true;
      for (const check of own) if (!check(object, value)) return false;
      return true;
    });
  }
  return checks.length === 0 ? "unknown" : { properties: new Set(Object.keys(byProperty)), checks };
}
