/** @module The Knot policy that `thsm knot setup` writes for a current Knot. */
import { policyFor } from "../../src/knot/generate.js";

/** Values by the name of the setting. */
export type Policy = Readonly<Record<string, string>>;

/** Without the settings that need the service, or other sections of that command's configuration. */
export const guidePolicy: Policy = Object.fromEntries(
  Object.entries(policyFor(Infinity)).flatMap(([item, value]) =>
    value && !/^(comment|manual|keystore|ksk-submission)$/.test(item)
      ? [[item, value.replace(/ #.*/, "")]]
      : [],
  ),
);
