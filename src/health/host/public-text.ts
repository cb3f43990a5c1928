/** @module The text of a finding that may leave its host. A full text may quote a file, and so a misplaced PIN or TSIG key. */
import { errorAdvice } from "../../base/error-advice.js";
import { faults, parts as hostParts, type DoctorCode, type PartName } from "../faults.js";

/** A text whose constant parts are known. */
export interface Wording {
  readonly text: string;
  readonly template?: {
    readonly parts: TemplateStringsArray;
    readonly values: readonly (string | number)[];
  };
}

/** Tags a finding's text, so that a report has its constant parts instead of the fixed text of its code. */
export function publicly(parts: TemplateStringsArray, ...given: unknown[]): Wording {
  const values = given.map((value) => (typeof value === "number" ? value : String(value)));
  return { text: String.raw({ raw: parts }, ...values), template: { parts, values } };
}

/** Each alternative is a constant, so a match has no character of the host's choice. */
const fixedNames =
  /(?<![\w-])(thsm-(node@node|node@|renew@|node|pkcs11d|nats|agent|report|archive|monitor|knot-reload|knot-watch)(\.(service|socket|timer|path))?|nats-server|(knot|named)\.service|(client|node|auditor|operator|agent|cluster|plan|pkcs11d|zones)\.toml|watched-zones\.json|(pkcs11|knot|server|named)\.conf|(ca|cert|key)\.pem|(ca|server)\.crt|(server|identity|login)\.key|pinSource|pin-source|backupDirectory|dataDir)(?:(?<=@)|(?![\w-]))/g;

function namesIn(text: string): string[] {
  const errors = (text.match(/\bERR_\w+/g) ?? []).filter((code) =>
    Object.hasOwn(errorAdvice, code),
  );
  return [...new Set([...(text.match(fixedNames) ?? []), ...errors])];
}

/** `checked` are words that the cluster knows already. A number is a count or an id, never a quotation. Other values appear only as the fixed names in them. */
export function publicText(
  {
    code,
    text,
    template,
    part = "host",
  }: Wording & { readonly code: DoctorCode; readonly part?: PartName },
  checked: ReadonlySet<string>,
): string {
  const shown = (value: string | number): string | number =>
    typeof value === "number" || checked.has(value) ? value : namesIn(value).join(", ") || "…";
  if (template) return String.raw({ raw: template.parts }, ...template.values.map(shown));
  const servers = (text.match(/[^\s(]+:\d+/g) ?? []).filter((one) => checked.has(one));
  const names = [code, ...new Set(servers.map((one) => `NATS server ${one}`)), ...namesIn(text)];
  const meaning =
    faults[code].remote?.replace("{}", hostParts[part].name) ??
    faults[code].meaning.replaceAll(/`|\.( .*)?$/g, "");
  return `${meaning.replace(/^(?!Knot|NATS)./, (first) => first.toLowerCase())} (${names.join(", ")})`;
}
