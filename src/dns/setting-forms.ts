/** @module Validators for settings that name zones, DNS servers and durations. */
import { ValidateBy } from "../base/validation/validators.js";
import { isServerAddress } from "./query.js";
import { parseSeconds } from "../base/util/durations.js";

export function Satisfies(
  test: (text: string) => boolean,
  form: string,
  each: boolean = false,
): PropertyDecorator {
  const validate = (value: unknown): boolean => typeof value === "string" && test(value);
  return ValidateBy(
    { name: "form", validator: { validate } },
    { each, message: `$property ${form}` },
  );
}

export const IsServer = (): PropertyDecorator =>
  Satisfies(isServerAddress, "must be ADDRESS[@PORT]");

export const zoneName: RegExp = /^(?=.{1,254}$)(\.|([\w/-]{1,63}(\.|$))+)$/;

export const IsDuration = (): PropertyDecorator =>
  Satisfies((text) => parseSeconds(text) !== undefined, 'must be a duration, such as "5m" or "3d"');
export const AreZones = (): PropertyDecorator =>
  Satisfies((text) => zoneName.test(text), "must be domain names, in ASCII", true);
export const AreServers = (): PropertyDecorator =>
  Satisfies(
    (text) =>
      text.split(/ +/).every((word, i) => (i === 0 ? isServerAddress(word) : zoneName.test(word))),
    'must have entries of the form "ADDRESS[@PORT]" or "ADDRESS[@PORT] ZONE…"',
    true,
  );
