/**
 * @module The zone, role and key tag of keys, as name servers report them. Each machine keeps them in a file, so that
 * commands need not ask NATS. Only a client asserts such a name.
 */
import { join } from "node:path";
import { unlessRefused } from "../errors.js";
import { writeFileDurably } from "../identity/secret-file.js";
import { idDigits, type MachineReport } from "../streams/machine-report.js";
import { readSmallFile } from "../util/small-file.js";
import { parseJson } from "../validation/validate.js";

const fileName = "key-names.json";
const maxBytes = 16 << 20;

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

export function formatZone({ zone, token = "-", keys }: Zone): string {
  return [zone, token, ...keys.map(({ id, role, tag }) => `${id}:${role}:${tag}`)].join(" ");
}

export function parseZone(line: string): Zone {
  const [zone = "", token, ...rest] = line.split(" ");
  const keys = rest.map((key) => {
    const [id = "", role = "", tag] = key.split(":");
    return { id, role, tag: Number(tag) };
  });
  return { zone, token: token === "-" ? undefined : token, keys };
}

/** "example.com KSK 12345" */
export function zoneKeyName(zone: string, key?: Omit<ZoneKey, "id">): string {
  return [zone.replace(/(?<=.)\.$/, ""), ...(key ? [key.role, key.tag] : [])].join(" ");
}

export interface AssertedName {
  readonly name: string;
  /** The client that has reported it. */
  readonly by: string;
}

export class KeyNames {
  readonly #names: ReadonlyMap<string, AssertedName>;

  constructor(names: Iterable<readonly [id: string, AssertedName]> = []) {
    this.#names = new Map(names);
  }

  /** A key that several zones share is named after the first. */
  static of(reports: Iterable<Pick<MachineReport, "name" | "zones">>): KeyNames {
    const names = new Map<string, AssertedName>();
    for (const { name: by, zones = [] } of reports) {
      for (const { zone, keys } of zones.map(parseZone)) {
        for (const key of keys)
          if (!names.has(key.id)) names.set(key.id, { name: zoneKeyName(zone, key), by });
      }
    }
    return new KeyNames(names);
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
        return isValid ? [[id, { name, by }] as const] : [];
      }),
    );
  }

  /** What the nodes enforce outranks what a name server reports. */
  nameOf(
    id: string | undefined,
    zone: string | undefined,
    guard?: { zone: string; key: { tag: number } },
  ): string | undefined {
    if (guard !== undefined) return zoneKeyName(guard.zone, { role: "KSK", tag: guard.key.tag });
    const [limit, reported] = [zone && zoneKeyName(zone), this.get(id)?.name];
    return limit === undefined || reported?.startsWith(`${limit} `) === true ? reported : limit;
  }

  /** `id` is CKA_ID in hex. Knot also uses that as the label. */
  get(id: string | undefined): AssertedName | undefined {
    return id === undefined ? undefined : this.#names.get(id.slice(0, idDigits));
  }

  /** For a key whose label is its id, as Knot's are. An approver must not mistake the name for a fact. */
  claimOf(label: string | undefined): string {
    const found = this.get(label);
    return found === undefined ? "" : ` (unverified: client ${found.by} calls it ${found.name})`;
  }

  /** These names, and the earlier ones of keys that have left their zones, up to `most`. */
  after(earlier: KeyNames, most: number = 50_000): KeyNames {
    const kept = [...earlier.#names].filter(([id]) => !this.#names.has(id));
    return new KeyNames([...this.#names, ...kept].slice(0, most));
  }

  /** Adds these names to the saved ones, and returns all. The file is only a cache, so a failure to write it is ignored. */
  async update(dir: string): Promise<KeyNames> {
    const saved = await KeyNames.read(dir);
    const all = this.after(saved);
    if ([...this.#names].every(([id, { name }]) => saved.get(id)?.name === name)) return all;
    const rows = [...all.#names].map(([id, { name, by }]) => [id, name, by]);
    await writeFileDurably(join(dir, fileName), JSON.stringify(rows), 0o644).catch(() => undefined);
    return all;
  }
}
