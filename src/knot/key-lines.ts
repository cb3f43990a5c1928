/** @module Parses the output of `keymgr list`, in its short form and in that of `-e`. Knot 3.1 has only the latter. */
import { timerNames, type ListedKey } from "./key-lists.js";

export interface KeyLine extends Omit<ListedKey, "dnskey"> {
  readonly tag: number;
  /** Such as `RSASHA256/2048`, or with `-e`, its number. */
  readonly algorithm: string;
}

export function keyLinesIn(list: string): KeyLine[] {
  return (list.match(/^\w+ +(\d+ |ksk=).*/gm) ?? []).map((line) => {
    const [id = "", ...words] = line.split(/ +/);
    const [tag, role, algorithm = ""] = words;
    // The short form omits a flag or a timer that is not set, and Knot 3.2 does not list `created`.
    const fields = new Map(
      words.map((word) => {
        const [name, value = "yes"] = word.replaceAll("-", "_").split("=");
        return [name, value];
      }),
    );
    const isSet = (name: string): boolean => fields.get(name) === "yes";
    const timers = timerNames.map((name) => [name, Number(fields.get(name) ?? 0)]);
    return {
      ...Object.fromEntries(timers),
      id,
      tag: Number(fields.get("tag") ?? tag),
      algorithm: fields.get("algorithm") ?? algorithm,
      ksk: isSet("ksk") || role === "KSK" || role === "CSK",
      zsk: isSet("zsk") || role === "ZSK" || role === "CSK",
      isPublicOnly: isSet("public_only"),
      isForLater: isSet("for_later"),
    };
  });
}

export function roleOf({ ksk, zsk }: KeyLine): "KSK" | "ZSK" | "CSK" {
  return ksk ? (zsk ? "CSK" : "KSK") : "ZSK";
}
