/** @module Knot's configuration, as its own tools print it. Knot has normalised the values, and omits the defaults. */
import { resolve } from "node:path";
import { withTls } from "../dns/query.js";

/** An entry of a section, by item. `KnotSettings.listIn` splits a list. */
export type KnotEntry = ReadonlyMap<string, string>;

export interface Remote {
  readonly id: string;
  readonly addresses: readonly string[];
}

export class KnotSettings {
  readonly #sections = new Map<string, Map<string, Map<string, string>>>();
  readonly #separator: string;

  private constructor(separator: string) {
    this.#separator = separator;
  }

  /** Parses the output of `knotc conf-export`, which works while Knot is stopped. A list has a line for each value. */
  static exported(text: string): KnotSettings {
    const settings = new KnotSettings("\n");
    let [section, id] = ["", ""];
    const lines = text.matchAll(/^(?:([\w-]+):|  ([ -]) ([\w-]+): (?:\[ )?"(.*)"(?: \])?)$/gm);
    for (const [, name, dash, item = "", value = ""] of lines) {
      if (dash === "-") id = value;
      if (name !== undefined) [section, id] = [name, ""];
      else settings.#set(section, id, item, value.replaceAll('", "', "\n"));
    }
    return settings;
  }

  /** Parses the output of `knotc conf-read`. */
  static running(text: string): KnotSettings {
    const settings = new KnotSettings(" ");
    // Knot 3.6 omits the equals sign.
    const lines = text.matchAll(/^([\w-]+)(?:\[(.*?)\])?\.([\w-]+)(?: =)?(?: (.*))?$/gm);
    for (const [, section = "", id, item = "", value = ""] of lines)
      settings.#set(section, id ?? (/^(id|domain|target)$/.test(item) ? value : ""), item, value);
    return settings;
  }

  #set(section: string, id: string, item: string, value: string): void {
    this.#sections.getOrInsert(section, new Map()).getOrInsert(id, new Map()).set(item, value);
  }

  /** By id. A section without ids has one entry, whose id is empty. */
  section(name: string): ReadonlyMap<string, KnotEntry> {
    return this.#sections.get(name) ?? new Map();
  }

  get(section: string, item: string, id: string = ""): string | undefined {
    return this.section(section).get(id)?.get(item);
  }

  listIn(value: string | undefined): string[] {
    return value ? value.split(this.#separator) : [];
  }

  /** Every setting, with its list in one form for both sources. The sections key and keystore have secrets. */
  *all(): Iterable<{ section: string; id: string; item: string; value: string }> {
    for (const [section, entries] of this.#sections)
      for (const [id, entry] of entries)
        for (const [item, value] of entry)
          yield { section, id, item, value: this.listIn(value).join(" ") };
  }

  templateIdOf(zone: string): string {
    return this.get("zone", "template", zone) ?? "default";
  }

  /**
   * The settings of a zone, with those of its template. `membership` is the field `catalog` of `zone-status`.
   * A catalog's member has the template that is named like its group, or else the first.
   */
  zone(name: string, membership: string = ""): KnotEntry {
    const own = this.section("zone").get(name);
    const [, catalog, group = ""] = /^(\S*?\.)(?:#(.*))?$/.exec(membership) ?? [];
    if (own === undefined && catalog !== undefined) {
      const ids = this.listIn(this.zone(catalog).get("catalog-template"));
      const template = this.section("template").get(ids.includes(group) ? group : (ids[0] ?? ""));
      if (template !== undefined) return template;
    }
    return new Map([
      ...(this.section("template").get(this.templateIdOf(name)) ?? []),
      ...(own ?? []),
    ]);
  }

  /** Knot gives no special meaning to a policy named `default`. */
  policyOf(zone: KnotEntry): KnotEntry {
    return this.section("policy").get(zone.get("dnssec-policy") ?? "") ?? new Map();
  }

  /** Resolves a list of remotes and groups. */
  remotesIn(ids: string | undefined): Remote[] {
    return this.listIn(ids)
      .flatMap((id) => this.listIn(this.get("remotes", "remote", id) ?? id))
      .map((id) => {
        const addresses = this.listIn(this.get("remote", "address", id));
        return {
          id,
          addresses: this.get("remote", "tls", id) === "on" ? addresses.map(withTls) : addresses,
        };
      });
  }

  /** The path of a database, such as `kasp`. */
  database(kind: "kasp" | "journal" | "catalog"): string {
    const usual = kind === "kasp" ? "keys" : kind;
    return resolve(this.storage, this.get("database", `${kind}-db`) ?? usual);
  }

  get storage(): string {
    return this.get("database", "storage") ?? "/var/lib/knot";
  }
}
