/**
 * @module Attaches a one-sentence description to each configuration setting.
 * docs/reference/configuration.md is generated from these.
 */
import { getMetadataStorage } from "./validators.js";

export interface SettingText {
  readonly name: string;
  readonly sentence: string;
  /** The default, as TOML or in words. Undefined for a required setting. */
  readonly byDefault: string | undefined;
  /** The allowed values, if they are a list or a range. */
  readonly range: string | undefined;
}

type Description = Readonly<{ sentence: string; byDefault: string | undefined }>;

const texts = new WeakMap<object, Map<PropertyKey, Description>>();

/** Describes a setting. `byDefault` describes a default that is derived from something else. */
export function Setting(sentence: string, byDefault?: string): PropertyDecorator {
  return (prototype, name) => {
    const own = texts.get(prototype) ?? new Map<PropertyKey, Description>();
    texts.set(prototype, own.set(name, { sentence, byDefault }));
  };
}

/**
 * All settings of a configuration class: version and name first, then the required ones, then the optional
 * ones.
 */
export function settingsOf(type: new () => object): readonly SettingText[] {
  const checks = getMetadataStorage().getTargetValidationMetadatas(type, "", false, false);
  const settings = Object.entries(new type()).map(([name, value]: [string, unknown]) => {
    const own = checks.filter(({ propertyName }) => propertyName === name);
    const first = (check: string): unknown => own.find((one) => one.name === check)?.constraints[0];
    const { sentence, byDefault } = descriptionOf(type.prototype, name);
    const choices = first("isIn");
    const [minimum, maximum = "any number"] = [first("min"), first("max")];
    const range = Array.isArray(choices)
      ? choices.join(", ")
      : `${String(minimum)} to ${String(maximum)}`;
    const isOptional = own.some(({ type: kind }) => kind === "conditionalValidation");
    const isGiven = value !== undefined && value !== "" && name !== "version";
    return {
      name,
      sentence,
      byDefault: byDefault ?? (isGiven ? JSON.stringify(value) : isOptional ? "none" : undefined),
      range: Array.isArray(choices) || minimum !== undefined ? range : undefined,
    };
  });
  const rank = ({ name, byDefault }: SettingText): number =>
    name === "version" ? 0 : name === "name" ? 1 : byDefault === undefined ? 2 : 3;
  return settings.toSorted((a, b) => rank(a) - rank(b));
}

function descriptionOf(prototype: object, name: string): Description {
  for (let at: object | null = prototype; at !== null; at = Reflect.getPrototypeOf(at)) {
    const description = texts.get(at)?.get(name);
    if (description !== undefined) return description;
  }
  return { sentence: "", byDefault: undefined };
}
