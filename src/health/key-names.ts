/**
 * @module The zone, role and key tag of keys, as name servers report them. Each machine keeps them in a file, so that
 * commands need not ask NATS. Only a client asserts such a name.
 */
import { join } from "node:path";
import { unlessRefused } from "../base/errors.js";
import { writeFileDurably } from "../identity/secret-file.js";
import {
  idDigits,
  type MachineReport,
  type ReportedZone,
} from "../streams/channels/machine-report.js";
import { readSmallFile } from "../base/util/small-file.js";
import { absolute, withALabels } from "../dns/names.js";
import type { Cluster } from "../identity/cluster.js";
import { wasActivated } from "../keys/dealing.js";
import { guardInForce } from "../keys/guard-record.js";
import { dealingsOf, type KeyRecord } from "../keys/key-record.js";
import { parseJson } from "../base/validation/validate.js";

const fileName = "key-names.json";
const maxBytes = 16 << 20;
const mostSaved = 40_000;

export interface ZoneKey {
  /** The first digits of CKA_ID. */
  readonly id: string;
  readonly role: string;
  readonly tag: number;
}

export interface Zone {
  readonly zone: string;
  /** Undefined unless the zone is known to be signed only with this token. */
  readonly token: string | undefined;
  readonly keys: readonly ZoneKey[];
}

/** The keys that the signer needs, without those that were only seen in the zone. */
export function neededKeysOf({ keys }: ReportedZone): ZoneKey[] {
  return keys.flatMap(({ id, role, tag }) => (id && role ? { id, role, tag } : []));
}

/** "example.com KSK 12345" */
export function zoneKeyName(zone: string, key?: Omit<ZoneKey, "id">): string {
  return [zone.replace(/(?<=.)\.$/, ""), ...(key ? [key.role, key.tag] : [])].join(" ");
}

/** The one spelling of a zone, whatever its case, final dot, escapes or IDN form. "" if the text is not a name. */
export function canonicalZone(typed: string): string {
  const name = withALabels(typed.trim());
  return name === "" ? "" : zoneKeyName(absolute(name, "."));
}

/** The zone in a result of `zoneKeyName`. */
export function zoneIn(name: string): string {
  return canonicalZone(name.split(" ", 1)[0] ?? "");
}

/** What the audit calls a key. */
export interface KeyTitle {
  readonly label: string;
  readonly name?: string | undefined;
  /** The clients that have reported a name for it. */
  readonly namedBy: readonly string[];
  /** Every zone that it is known to serve, or to have served. */
  readonly zones: readonly string[];
  readonly wasActive: boolean;
}

export interface AssertedName {
  readonly name: string;
  /** The client that has reported it. */
  readonly by: string;
}

interface KeyFacts {
  readonly id: string | undefined;
  /** The zone to which the nodes limit the key. */
  readonly zone?: string | undefined;
  readonly guard?: { readonly zone: string; readonly key: { readonly tag: number } } | undefined;
  /** Whether this client may use the key's token. */
  readonly isUser: (client: string) => boolean;
}

type Row = readonly [id: string, name: string, by: string];

export class KeyNames {
  /** By id, and then by client, so that no client can hide another's name. */
  readonly #names = new Map<string, Map<string, Set<string>>>();

  /** A client's first row for an id names the key. The others show which zones share it. */
  constructor(rows: Iterable<Row> = []) {
    for (const [id, name, by] of rows) {
      const ofKey = this.#names.getOrInsertComputed(id, () => new Map());
      ofKey.getOrInsertComputed(by, () => new Set()).add(name);
    }
  }

  /** A key that several zones share is named after the first. */
  static of(reports: readonly Pick<MachineReport, "name" | "zones">[]): KeyNames {
    return new KeyNames(
      reports.flatMap(({ name: by, zones }) =>
        zones.flatMap((one) =>
          neededKeysOf(one).map((key): Row => [key.id, zoneKeyName(one.zone, key), by]),
        ),
      ),
    );
  }

  /** The names that were saved in a configuration's directory. A missing or damaged file has none. */
  static async read(dir: string): Promise<KeyNames> {
    const bytes = await readSmallFile(join(dir, fileName), maxBytes).catch(() => undefined);
    const rows = bytes && unlessRefused(() => parseJson(bytes));
    return new KeyNames(
      (Array.isArray(rows) ? rows : []).flatMap((row: unknown) => {
        const [id, name, by]: unknown[] = Array.isArray(row) ? row : [];
        const isValid =
          typeof id === "string" && typeof name === "string" && typeof by === "string";
        return isValid ? [[id, name, by] as const] : [];
      }),
    );
  }

  /** What the nodes enforce outranks what a name server reports. */
  nameOf({ id, zone, guard, isUser }: KeyFacts): string | undefined {
    if (guard !== undefined) return zoneKeyName(guard.zone, { role: "KSK", tag: guard.key.tag });
    const [limit, reported] = [zone && zoneKeyName(zone), this.get(id, isUser)?.name];
    return limit === undefined || reported?.startsWith(`${limit} `) === true ? reported : limit;
  }

  /** By key id. */
  titlesOf(records: Iterable<KeyRecord>, cluster: Cluster): Map<string, KeyTitle> {
    const titles = new Map<string, KeyTitle>();
    for (const record of records) {
      const { keyId, label, id, proposal } = record;
      const [zone, guard] = [proposal.zone, guardInForce(record)?.statement];
      const isUser = (client: string): boolean => cluster.mayUse(client, proposal.token);
      const claims = [...this.#byClient(id)].filter(([by]) => isUser(by));
      const names = [zone ?? [], guard?.zone ?? [], ...claims.map(([, all]) => [...all])].flat();
      titles.set(keyId, {
        label,
        name: this.nameOf({ id, zone, guard, isUser }),
        namedBy: claims.map(([by]) => by),
        zones: [...new Set(names.map(zoneIn))],
        wasActive: dealingsOf(record).some(({ state }) => wasActivated(state)),
      });
    }
    return titles;
  }

  /** `id` is CKA_ID in hex. Knot also uses that as the label. */
  get(id: string | undefined, isUser: KeyFacts["isUser"] = () => true): AssertedName | undefined {
    return this.#claimsOn(id).find(({ by }) => isUser(by));
  }

  /** For a key whose label is its id, as Knot's are. An approver must not mistake the name for a fact. */
  claimOf(label: string | undefined): string {
    const claims = this.#claimsOn(label).map(({ by, name }) => `client ${by} calls it ${name}`);
    return claims.length === 0 ? "" : ` (unverified: ${claims.join("; ")})`;
  }

  #claimsOn(id: string = ""): AssertedName[] {
    return Array.from(this.#byClient(id), ([by, [name = ""]]) => ({ by, name }));
  }

  #byClient(id: string): ReadonlyMap<string, ReadonlySet<string>> {
    return this.#names.get(id.slice(0, idDigits)) ?? new Map();
  }

  get isEmpty(): boolean {
    return this.#names.size === 0;
  }

  get #rows(): Row[] {
    return [...this.#names].flatMap(([id, names]) =>
      [...names].flatMap(([by, all]) => Array.from(all, (name): Row => [id, name, by])),
    );
  }

  /**
   * Adds these names to the saved ones, which include those of keys that have left their zones, and returns all. A failure to
   * write the file is ignored, because an audit warns of the keys whose zone it does not know.
   */
  async update(dir: string): Promise<KeyNames> {
    const [saved, rows] = [await KeyNames.read(dir), this.#rows];
    const all = new KeyNames([...rows, ...saved.#rows]);
    const isSaved = ([id, name, by]: Row): boolean => {
      const isBy = (client: string): boolean => client === by;
      const isNamedAlike = saved.get(id, isBy)?.name === this.get(id, isBy)?.name;
      return isNamedAlike && saved.#byClient(id).get(by)?.has(name) === true;
    };
    if (!rows.every(isSaved)) {
      const text = JSON.stringify(all.#rows.slice(0, mostSaved));
      await writeFileDurably(join(dir, fileName), text, 0o644).catch(() => undefined);
    }
    return all;
  }
}
