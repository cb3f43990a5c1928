/** @module Applies a round's permissions, and the members of the catalogs, to the running Knot. */
import { readMembers, storeMembers } from "./catalog.js";
import {
  delayChanges,
  memberChanges,
  permissionChanges,
  type Change,
  type Permissions,
} from "./running.js";
import type { Zone } from "./setup.js";
import type { Signer, Survey } from "./signer.js";

/** Returns whether anything has changed. @throws HsmError `ERR_NAME_SERVER` */
export async function applyPermissions(
  signer: Signer,
  survey: Survey,
  wanted: ReadonlyMap<string, Permissions>,
): Promise<boolean> {
  const { settings, zones } = survey.setup;
  const delays = delayChanges(settings, signer.leastParentDelay);
  if (!(await configure(signer, survey, [...delays, ...permissionChanges(settings, wanted)])))
    return false;
  await tell(
    survey,
    "zone-notify",
    zones.filter(({ name, isFed }) => wanted.get(name)?.feeds && !isFed),
  );
  // Knot generates a zone's first keys only when it loads the zone.
  const keyless = zones.filter(({ name }) => wanted.get(name)?.rolls && !survey.served.has(name));
  await tell(
    survey,
    "zone-refresh",
    keyless.filter(({ sources }) => sources.length > 0),
  );
  await tell(
    survey,
    "zone-reload",
    keyless.filter(({ sources }) => sources.length === 0),
  );
  return true;
}

/** Returns whether anything has changed. @throws HsmError if a catalog is faulty, which then keeps its members */
export async function applyMembers(signer: Signer, survey: Survey): Promise<boolean> {
  const { setup, control, state, kasp } = survey;
  if (setup.catalogs.length === 0) return false;
  const members = await readMembers(control, setup);
  // A member with a new id may have another owner's data, under a lower serial than the journal's (RFC 9432, section 5.4).
  const renewed = [...members].flatMap(([name, { comment }]) =>
    state.lists.has(name) && setup.settings.get("zone", "comment", name) !== comment
      ? { name }
      : [],
  );
  for (const { name } of renewed) await kasp.forgetSourceSerial(name);
  await storeMembers(setup, members);
  const hasChanged = await configure(signer, survey, memberChanges(setup.settings, members));
  await tell(survey, "zone-retransfer", renewed);
  return hasChanged;
}

async function configure(
  signer: Signer,
  { transactions }: Survey,
  changes: readonly Change[],
): Promise<boolean> {
  if (changes.length > 0)
    await transactions.configure(changes).finally(() => signer.repeatLostReload());
  return changes.length > 0;
}

/** Knot would do each of these by itself, but later. */
async function tell(
  { control }: Survey,
  command: string,
  zones: readonly Pick<Zone, "name">[],
): Promise<void> {
  if (zones.length > 0) await control.attempt(command, ...zones.map(({ name }) => name));
}
