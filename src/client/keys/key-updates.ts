/**
 * @module Builds and publishes changes to a key's metadata: the names of its two objects, the removal of the
 * public object, and its lifetime. None of them changes what the nodes may sign.
 */
import { toHex } from "../../base/util/encoding.js";
import { formatVersion } from "../../streams/wire/fields.js";
import type { KeyRecord } from "../../keys/key-record.js";
import { keyEventClass } from "../../streams/wire/keys.js";
import { validated } from "../../base/validation/validate.js";
import type { CallOptions, KeyBond, KeyHalf, Names } from "../api.js";
import type { Bus } from "../bus.js";
import { publishDecision, type DecidedKey, type KeyDecision } from "./decisions.js";
import type { Fields } from "../../streams/wire/written.js";
import type { Relabelling } from "../../streams/wire/key-attributes.js";

/** The decisions to publish before a key is activated, so that no application sees the key without them. */
export function initialDecisions(
  names: Names | undefined,
  bond: KeyBond | undefined,
): KeyDecision[] {
  const own = textsOf(names ?? {});
  return [
    ...(Object.keys(own).length === 0 ? [] : [{ type: "public-relabelled", ...own } as const]),
    ...(bond === undefined ? [] : [boundBy(bond)]),
  ];
}

export function boundBy({ owner, ends }: KeyBond): KeyDecision {
  return { type: "bound", owner, ends: ends.toISOString() };
}

/**
 * Publishes the decisions in order, and waits until this client has read them back.
 * @throws HsmError `ERR_INVALID_ARGUMENT` before anything is published
 */
export async function decideAll(
  bus: Bus,
  record: KeyRecord,
  decisions: readonly KeyDecision[],
  options: CallOptions,
): Promise<void> {
  if (decisions.length === 0) return;
  requireShape(decisions, bus.client, record);
  for (const one of decisions) await publishDecision(bus, record, one, options);
  await bus.keys.catchUp();
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` */
export function requireShape(
  decisions: readonly KeyDecision[],
  client: string,
  { keyId: key, hash: proposal }: DecidedKey,
): void {
  const head = { version: formatVersion, key, client, proposal, time: new Date().toISOString() };
  for (const one of decisions) {
    validated<object>(keyEventClass(one.type), { ...head, ...one }, "ERR_INVALID_ARGUMENT");
  }
}

/**
 * `relabelled` is understood by every release, and renames both objects unless the public one has its own
 * names. So if only the private object is renamed, the public one's names are pinned first. An interruption
 * then never leaves an object with a wrong name.
 */
export function relabelling(
  { label, id, publicNames }: KeyRecord,
  names: Names,
  half: KeyHalf | undefined,
): KeyDecision[] {
  const wanted = textsOf(names);
  const now = { label, id };
  const ofPublic: { label?: string; id?: string } = {};
  for (const name of ["label", "id"] as const) {
    const next = wanted[name];
    const own = publicNames[name];
    if (next === undefined) continue;
    if (half === "private") {
      if (own === undefined && next !== now[name]) ofPublic[name] = now[name];
    } else if (half === "public" ? next !== (own ?? now[name]) : own !== undefined) {
      ofPublic[name] = next;
    }
  }
  const hasOwn = Object.keys(ofPublic).length > 0;
  return [
    ...(hasOwn ? [{ type: "public-relabelled", ...ofPublic } as const] : []),
    ...(half === "public" ? [] : [{ type: "relabelled", ...wanted } as const]),
  ];
}

export function textsOf({ label, id }: Names): { label?: string; id?: string } {
  return {
    ...(label === undefined ? {} : ({ label } satisfies Fields<Relabelling>)),
    ...(id === undefined ? {} : ({ id: toHex(id) } satisfies Fields<Relabelling>)),
  };
}
