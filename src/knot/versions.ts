/** @module Asks this signer, the secondaries and the parents what they serve. */
import { hash } from "node:crypto";
import { dsRecordsIn, serialOf, validateApex } from "../dns/apex.js";
import { absolute } from "../dns/names.js";
import { asParent, Observer, readApex, readVersion } from "../dns/observer.js";
import { queryTypes, type Answer, type WireRecord } from "../dns/query.js";
import { textOf, type Control } from "./control.js";
import { isAfter } from "./serials.js";
import type { Remote } from "./settings.js";
import type { Zone } from "./setup.js";

/** A version of a zone, as far as its apex shows it. Each key is the RDATA of its DNSKEY record, in base64. */
export interface Version {
  readonly server: string;
  readonly serial: number;
  readonly keys: readonly string[];
  /** The keys whose RRSIG over the SOA record verifies. */
  readonly zoneSigners: readonly string[];
  /** The same for the DNSKEY RRset. */
  readonly keySigners: readonly string[];
  /** Those of all RRSIGs, including the RRSIGs of an unpublished key. */
  readonly algorithms: readonly number[];
  /** Tells two versions with one serial apart. */
  readonly digest: string;
}

export interface Published {
  readonly versions: readonly Version[];
  /** The secondaries that gave no answer. The others may have answered that they lack the zone. */
  readonly silent: readonly string[];
  readonly isAnswered: boolean;
}

export function newestOf(versions: readonly Version[]): Version | undefined {
  return versions.reduce<Version | undefined>(
    (newest, one) => (newest === undefined || isAfter(one.serial, newest.serial) ? one : newest),
    undefined,
  );
}

export class Versions {
  /** By server and zone. An unchanged apex needs no arithmetic. */
  readonly #known = new Map<string, Version>();

  /** Omits the zones that Knot has not loaded. */
  async served(control: Control, zones: readonly string[]): Promise<Map<string, Version>> {
    const output = await control.apexes();
    textOf("knotc zone-read", output);
    const byOwner = Map.groupBy(output.records, ({ owner }) => owner);
    const versions = new Map<string, Version>();
    for (const zone of zones) {
      const version = this.#versionIn("this signer", zone, byOwner.get(absolute(zone, ".")) ?? []);
      if (version !== undefined) versions.set(zone, version);
    }
    return versions;
  }

  async published(
    secondaries: readonly Remote[],
    zones: readonly string[],
  ): Promise<Map<string, Published>> {
    const types = [queryTypes.soa, queryTypes.dnskey];
    const answers = await Promise.all(secondaries.map((one) => ask(one, zones, types)));
    return new Map(
      zones.map((zone, index) => {
        const versions: Version[] = [];
        const silent: string[] = [];
        for (const [at, { id }] of secondaries.entries()) {
          const both = answers[at]?.[index] ?? [];
          const found = readVersion(absolute(zone, "."), both);
          const version = typeof found === "string" ? undefined : this.#versionIn(id, zone, found);
          if (version !== undefined) versions.push(version);
          else if (!isOneAnswer(both)) silent.push(id);
        }
        return [zone, { versions, silent, isAnswered: silent.length < secondaries.length }];
      }),
    );
  }

  #versionIn(server: string, zone: string, all: readonly WireRecord[]): Version | undefined {
    const name = absolute(zone, ".");
    const records = all.filter(
      ({ owner, type, data }) =>
        owner === name &&
        (type === "RRSIG"
          ? data[0] === 0 && (data[1] === queryTypes.soa || data[1] === queryTypes.dnskey)
          : type === "SOA" || type === "DNSKEY"),
    );
    const serial = serialOf(name, records);
    if (serial === undefined) return undefined;
    const texts = records.map(({ data }) => data.toString("base64"));
    const digest = hash("sha256", texts.toSorted().join(), "base64");
    const known = this.#known.get(`${server} ${zone}`);
    if (known?.digest === digest) return known;
    const { keys } = validateApex(name, records, Date.now());
    const signersOf = (type: string): string[] =>
      keys
        .filter(({ signed }) => signed.some(({ covered }) => covered === type))
        .map(({ data }) => data.toString("base64"));
    const version = {
      server,
      serial,
      keys: texts.filter((_, index) => records[index]?.type === "DNSKEY"),
      zoneSigners: signersOf("SOA"),
      keySigners: signersOf("DNSKEY"),
      algorithms: records.flatMap(({ type, data }) => (type === "RRSIG" ? (data[2] ?? 0) : [])),
      digest,
    };
    this.#known.set(`${server} ${zone}`, version);
    return version;
  }
}

/** A server that loads or drops the zone between the two questions has not shown that it lacks the zone. */
function isOneAnswer([soa, keys]: readonly Answer[]): boolean {
  if (!(soa instanceof Object && keys instanceof Object)) return false;
  return soa.rcode === keys.rcode && soa.isAuthoritative === keys.isAuthoritative;
}

/** Each zone's serial at the first of its primaries that answers. */
export async function serialsOf(
  zones: readonly Pick<Zone, "name" | "sources">[],
): Promise<Map<string, number>> {
  const serials = new Map<string, number>();
  const answers = await askEach(zones, ({ sources }) => sources, queryTypes.soa);
  for (const [zone, replies] of answers) {
    const name = absolute(zone, ".");
    const found = Array.from(replies.values(), (reply) => readApex(name, reply));
    const serial = serialOf(name, found.filter((one) => typeof one === "object").flat());
    if (serial !== undefined) serials.set(zone, serial);
  }
  return serials;
}

/** The zones for which a server shows NSEC3, or none answers. */
export async function mayUseNsec3(
  zones: readonly Zone[],
  servers: readonly Remote[],
): Promise<Map<string, "shown" | "unknown">> {
  const names = new Map<string, "shown" | "unknown">();
  // A single signer without secondaries publishes its own version.
  if (servers.length === 0) return names;
  for (const [zone, replies] of await askEach(zones, () => servers, queryTypes.nsec3param)) {
    const found = Array.from(replies.values(), (reply) => readApex(absolute(zone, "."), reply));
    const apexes = found.filter((one) => typeof one === "object");
    if (apexes.length === 0) names.set(zone, "unknown");
    else if (apexes.flat().some(({ type }) => type === "NSEC3PARAM")) names.set(zone, "shown");
  }
  return names;
}

/** A zone's DS records, by the parent's server. Undefined for a server without an answer. */
export type Delegation = ReadonlyMap<string, readonly Buffer[] | undefined>;

export async function delegationsOf(
  zones: readonly Zone[],
  without: readonly string[] = [],
): Promise<Map<string, Delegation>> {
  const parentsOf = ({ policy }: Zone): Remote[] =>
    policy.parents.filter(({ id }) => !without.includes(id));
  return new Map(
    Array.from(await askEach(zones, parentsOf, queryTypes.ds), ([zone, replies]) => [
      zone,
      new Map(
        Array.from(replies, ([id, reply]) => [
          id,
          dsRecordsIn(reply, absolute(zone, "."))?.map(({ data }) => data),
        ]),
      ),
    ]),
  );
}

/** Asks all servers at once. Returns the replies by zone and server. */
async function askEach<T extends { readonly name: string }>(
  zones: readonly T[],
  remotesOf: (zone: T) => readonly Remote[],
  type: number,
): Promise<Map<string, Map<string, Answer>>> {
  const answers = new Map(
    zones.map((zone) => [
      zone.name,
      new Map<string, Answer>(remotesOf(zone).map(({ id }) => [id, undefined])),
    ]),
  );
  const remotes = new Map(zones.flatMap(remotesOf).map((one) => [one.id, one]));
  await Promise.all(
    Array.from(remotes, async ([id, remote]) => {
      const names = [...answers].flatMap(([zone, replies]) => (replies.has(id) ? zone : []));
      const replies = await ask(remote, names, [type]);
      for (const [index, zone] of names.entries()) answers.get(zone)?.set(id, replies[index]?.[0]);
    }),
  );
  return answers;
}

function ask(
  { addresses }: Remote,
  zones: readonly string[],
  types: readonly number[],
): Promise<Answer[][]> {
  const totalMs = addresses.length * (25_000 + 20 * zones.length * types.length);
  const how = types.includes(queryTypes.ds) ? asParent : undefined;
  return new Observer(addresses, totalMs, how).askApexes(zones, types);
}
