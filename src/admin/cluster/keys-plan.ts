/** @module Derives the custodians from what the operator specified. */
import { readCustodian } from "../../keys/custodians/key-file.js";
import type { KeysPlan } from "../../deployment/cluster-plan.js";
import type { Workstation } from "../../deployment/workstation.js";
import { HsmError } from "../../base/errors.js";
import type { CustodianTerms } from "../../identity/key-settings.js";
import { custodianSetFault } from "../../keys/backups.js";

export interface KeysFlags {
  readonly custodians?: readonly string[];
  readonly custodianThreshold?: number;
}

/** The section `[keys]` of a new cluster. @throws HsmError `ERR_INVALID_ARGUMENT`, and as `readCustodian` */
export async function keysIn(flags: KeysFlags): Promise<{ keys: KeysPlan }> {
  return { keys: { ...(await custodiansIn(flags, {})), roundTags: true } };
}

/** Undefined if the flags leave the custodians alone. A roster of release 0.3.0 or 0.4.0 has none. @throws as `keysIn` */
export function custodiansToPropose(
  { plan, rosters }: Workstation,
  flags: KeysFlags,
): Promise<CustodianTerms | undefined> {
  return custodiansIn(flags, rosters.at(-1)?.custodians ?? plan.keys ?? {});
}

async function custodiansIn(
  { custodians: files, custodianThreshold }: KeysFlags,
  present: KeysPlan,
): Promise<CustodianTerms | undefined> {
  if (files === undefined && custodianThreshold === undefined) return undefined;
  const listed = files && (await Promise.all(files.map(readCustodian)));
  const custodians = (listed ?? present.custodians ?? []).map(({ name, key }) => ({ name, key }));
  const opening = custodianThreshold ?? present.custodianThreshold ?? 2;
  const fault = custodianSetFault({ custodians, opening });
  // The hash in created-from.sha256 depends on this order.
  if (fault === undefined) return { custodianThreshold: opening, custodians };
  throw new HsmError(
    "ERR_INVALID_ARGUMENT",
    `${fault}: specify at least ${opening} different custodians with --custodians`,
  );
}
