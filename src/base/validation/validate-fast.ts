/**
 * @module A fast path for class-validator, whose interpreter costs more than an Ed25519 verification on a
 * message of twenty fields. It can only accept. Invalid values and unknown decorators go to class-validator,
 * which decides and reports the errors.
 */
import { getMetadataStorage } from "./validators.js";

type Check = (value: unknown, object: object) => boolean;

/** The checks of one property. They apply if all its conditions hold. */
interface Field {
  readonly conditions: Check[];
  readonly checks: Check[];
}

type Compiled = ReadonlyMap<string, Field>;

const compiled = new WeakMap<object, Compiled | "unknown">();

/** Whether `value`, an instance of `type`, passes every decorator and has no property without one. */
export function isCertainlyValid<T extends object>(type: new () => T, value: T): boolean {
  let of = compiled.get(type);
  if (of === undefined) compiled.set(type, (of = compile(type)));
  if (of === "unknown") return false;
  for (const key of Object.keys(value)) if (!of.has(key)) return false;
  for (const [property, field] of of)
    if (!passes(field, Reflect.get(value, property), value)) return false;
  return true;
}

function passes({ conditions, checks }: Field, value: unknown, object: object): boolean {
  for (const condition of conditions) if (!condition(value, object)) return true;
  for (const check of checks) if (!check(value, object)) return false;
  return true;
}

/**
 * Replaces the decorators of requests and answers. class-validator counts a string's characters with two regular
 * expressions, and never finds more than its length.
 */
function shortcutFor(
  name: string | undefined,
  [constraint]: readonly unknown[],
): Check | undefined {
  if (name === "isInt") return Number.isInteger;
  if (name === "isArray") return Array.isArray;
  if (name === "equals") return (value) => value === constraint;
  if (name === "isIn" && Array.isArray(constraint))
    return (value) => constraint.indexOf(value) >= 0;
  if (typeof constraint === "number") {
    if (name === "min") return (value) => typeof value === "number" && value >= constraint;
    if (name === "max") return (value) => typeof value === "number" && value <= constraint;
    if (name === "maxLength")
      return (value) => typeof value === "string" && value.length <= constraint;
    if (name === "arrayMinSize")
      return (value) => Array.isArray(value) && value.length >= constraint;
    if (name === "arrayMaxSize")
      return (value) => Array.isArray(value) && value.length <= constraint;
  }
  if (name === "matches" && constraint instanceof RegExp && constraint.flags === "") {
    return (value) => typeof value === "string" && constraint.test(value);
  }
  return undefined;
}

function forEach(check: Check): Check {
  return (value, object) => Array.isArray(value) && value.every((one) => check(one, object));
}

function compile(type: new () => object): Compiled | "unknown" {
  const targetName = type.name;
  const storage = getMetadataStorage();
  const byProperty = storage.groupByPropertyName(
    storage.getTargetValidationMetadatas(type, "", false, false),
  );
  const fields = new Map<string, Field>();
  for (const [property, list] of Object.entries(byProperty)) {
    const field: Field = { conditions: [], checks: [] };
    fields.set(property, field);
    for (const { type: kind, constraints = [], constraintCls, each, ...rest } of list) {
      if (rest.validateIf !== undefined) return "unknown";
      if (kind === "conditionalValidation") {
        field.conditions.push((value, object) => constraints[0](object, value));
        continue;
      }
      if (kind !== "customValidation") return "unknown";
      for (const { instance, async } of storage.getTargetValidatorConstraints(constraintCls)) {
        if (async) return "unknown";
        const shortcut = shortcutFor(rest.name, constraints);
        if (shortcut !== undefined) {
          field.checks.push(each ? forEach(shortcut) : shortcut);
          continue;
        }
        field.checks.push((value, object) => {
          const args = { value, object, property, constraints, targetName };
          if (!each) return instance.validate(value, args) === true;
          return (
            Array.isArray(value) && value.every((one) => instance.validate(one, args) === true)
          );
        });
      }
    }
  }
  return fields.size === 0 ? "unknown" : fields;
}
