/** @module Applies a round's permissions and the catalogs' members to the running Knot, in one transaction. */
import { readMembers, storeMembers, type Members } from "./catalog.js";
import { failureOf, type Problem } from "./problems.js";
import { changesFor, type Permissions } from "./running.js";
import type { Signer, Survey } from "./signer.js";

/** Returns whether anything has changed. A faulty catalog becomes one of `problems`, and keeps its members. */
export async function apply(
  signer: Signer,
  { setup, control, transactions, served }: Survey,
  wanted: ReadonlyMap<string, Permissions>,
  problems: Problem[],
): Promise<boolean> {
  const { settings, zones, catalogs } = setup;
  let members: Members | undefined;
  if (catalogs.length > 0 || zones.some(({ isMember }) => isMember))
    members = await readMembers(control, setup)
      .then((found) => storeMembers(setup, found).then(() => found))
      .catch((error: unknown) => void problems.push(failureOf(error, "catalog")));
  const changes = changesFor(settings, wanted, members);
  if (changes.length === 0) return false;
  await transactions.configure(changes).finally(() => signer.repeatLostReload());

  const tell = async (command: string, names: readonly string[]): Promise<unknown> =>
    names.length > 0 && (await control.attempt(command, ...names));
  const namesOf = (some: typeof zones): string[] => some.map(({ name }) => name);
  await tell(
    "zone-notify",
    namesOf(zones.filter(({ name, isFed }) => wanted.get(name)?.feeds && !isFed)),
  );
  // Knot generates a zone's first keys only when it loads the zone.
  const keyless = zones.filter(({ name }) => wanted.get(name)?.rolls && !served.has(name));
  await tell("zone-refresh", namesOf(keyless.filter(({ sources }) => sources.length > 0)));
  await tell("zone-reload", namesOf(keyless.filter(({ sources }) => sources.length === 0)));
  // A member with a new id may have new data under a lower serial than the journal's (RFC 9432, section 5.4).
  const renewed = [...(members ?? [])].flatMap(([name, { comment }]) =>
    settings.get("zone", "comment", name) === comment ? [] : name,
  );
  await tell("zone-retransfer", renewed);
  return true;
}
