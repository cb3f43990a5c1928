/** @module The field lists of docs/reference/formats.md are made from the classes that validate the messages. */
import { readFileSync } from "node:fs";
import { expect } from "chai";
import { TokenEntry } from "../../src/identity/membership.js";
import { memberName } from "../../src/identity/names.js";
import { AddedMember, RosterChange, StartingSettings } from "../../src/identity/roster-change.js";
import { auditEvents } from "../../src/streams/wire/audit-events.js";
import { Heartbeat, NodeReport, UnusableShare } from "../../src/streams/wire/beats.js";
import { ReportedFinding } from "../../src/streams/wire/finding.js";
import { clusterEventTypes } from "../../src/streams/wire/cluster-events.js";
import { EncryptedShare } from "../../src/streams/wire/deals.js";
import { canonical } from "../../src/streams/wire/fields.js";
import { ClientEvent, NodeEvent, PartyEvent, Proposal } from "../../src/streams/wire/key-event.js";
import { isKeyEventType, keyEventClass, keyEventTypes } from "../../src/streams/wire/keys.js";
import { objectEvents } from "../../src/streams/wire/objects.js";
import * as receipts from "../../src/streams/wire/receipt-event.js";
import { SignRequest } from "../../src/streams/wire/requests.js";
import * as rosters from "../../src/streams/wire/roster-events.js";
import { RoundMessageBody } from "../../src/streams/wire/rounds.js";
import { ShareMessage } from "../../src/streams/wire/shares.js";
import * as tags from "../../src/streams/wire/tags-event.js";
import * as tls from "../../src/streams/wire/tls-event.js";
import { getMetadataStorage } from "../../src/base/validation/validators.js";
import { expectPage } from "./tables.js";

type Schema = new () => object;
type Schemas = Readonly<Record<string, Schema>>;

interface Field {
  readonly name: string;
  readonly isOptional: boolean;
  readonly form: string;
}

const page = "docs/reference/formats.md";
const code = (text: unknown): string => `\`${String(text)}\``;

/** The page defines these names. */
const patterns: Readonly<Record<string, string>> = {
  [memberName.source]: "name",
  [canonical.source]: "base64url",
  "^[A-Za-z0-9_-]{22}$": "random id",
  "^[0-9a-f]{32}$": "32 hex digits",
  "^[0-9a-f]{64}$": "hash",
  "^[a-z0-9][a-z0-9-]{0,31}$": "mechanism",
};

/** Each validator in words. Their order here is that on the page. */
const phrases: Readonly<Record<string, (first: unknown, second: unknown) => string>> = {
  equals: code,
  isIn: (choices) => (choices as unknown[]).map(code).join(" or "),
  isArray: () => "list",
  isBoolean: () => "boolean",
  isInt: () => "integer",
  isListOf: () => "list of the objects below",
  isNumber: () => "number",
  isObject: () => "object",
  isString: () => "text",
  isTime: () => "time",
  isLimits: () => "[limits](#generation)",
  isPreimageList: () => "[preimages](#requests)",
  matches: (pattern) => patterns[(pattern as RegExp).source] ?? code((pattern as RegExp).source),
  arrayMinSize: (least) => (least === 0 ? "" : `at least ${String(least)}`),
  arrayMaxSize: (most) => `at most ${String(most)}`,
  arrayUnique: () => "distinct",
  areCarried: () => "[signed messages](#blame)",
  min: (least) => `from ${String(least)}`,
  max: (most) => (most === Number.MAX_SAFE_INTEGER ? "" : `up to ${String(most)}`),
  isLength: (least, most) =>
    `${[...new Set([least, most])].map((one) => String(one)).join(" to ")} characters`,
  maxLength: (most) => `up to ${String(most)} characters`,
  isRecipientKey: () => "not of low order",
};

/** Uses the forms that the page defines, and drops the limits that they include. */
const shortened = (form: string): string =>
  form
    .replace(/\b(name|hash), up to 64 characters/, "$1")
    .replace("32 hex digits, up to 32 characters", "32 hex digits")
    .replace(/\binteger, from 0\b/, "integer")
    .replace(/\binteger, from 1, up to 32\b/, "small integer")
    .replace("base64url, up to 683 characters", "cryptographic value")
    .replace(/list, at least (\d+), at most /, "list of $1 to ")
    .replace(/of (\d+) to \1\b/, "of $1");

/** Each field but `type`. */
function fieldsOf(schema: Schema): Field[] {
  const all = getMetadataStorage().getTargetValidationMetadatas(schema, "", false, false);
  const fields = Object.entries(new schema()).filter(([field]) => field !== "type");
  return fields.map(([field, byDefault]: [string, unknown]) => {
    const own = all.filter(({ propertyName }) => propertyName === field);
    const checks = own.filter(({ type }) => type !== "conditionalValidation");
    for (const { name = "" } of checks)
      expect(phrases, `a phrase for ${schema.name}.${field}`).to.have.property(name);
    const describeAll = (isEach: boolean): string =>
      Object.entries(phrases)
        .flatMap(([wanted, phrase]) =>
          checks
            .filter(({ name, each }) => name === wanted && (each ? isEach : !isEach))
            // Despite its type, `constraints` may be undefined.
            .map(({ constraints }) => [constraints].flat())
            .map(([first, second]) => phrase(first, second)),
        )
        .filter((text) => text !== "")
        .join(", ");
    const hasDefault = byDefault !== undefined && field !== "version";
    const value = [
      describeAll(false),
      describeAll(true) && `each: ${describeAll(true)}`,
      hasDefault ? `default ${code(JSON.stringify(byDefault))}` : "",
    ];
    const isOptional = hasDefault || checks.length < own.length;
    const form = shortened(value.filter((text) => text !== "").join("; "));
    return { name: field, isOptional, form };
  });
}

const parentOf = (schema: Schema): Schema => Object.getPrototypeOf(schema) as Schema;

/** A schema that extends one of these names it, instead of repeating its fields. */
const groups: Schemas = {
  record: Proposal,
  "client's key event": ClientEvent,
  "party's key event": PartyEvent,
  "node's key event": NodeEvent,
  "session event": parentOf(auditEvents.result),
  "node's audit event": parentOf(auditEvents.checkpoint),
  "object event": parentOf(objectEvents["object-removed"]),
};

function ownFieldsOf(schema: Schema): { group?: string; fields: Field[] } {
  const [group, base] =
    Object.entries(groups).find(([, one]) => schema.prototype instanceof one) ?? [];
  if (group === undefined || base === undefined) return { fields: fieldsOf(schema) };
  const inherited = new Set(fieldsOf(base).map((field) => JSON.stringify(field)));
  return {
    group,
    fields: fieldsOf(schema).filter((field) => !inherited.has(JSON.stringify(field))),
  };
}

/** The most frequent form of each field's name, if several messages have that form. */
function usualForms(schemas: readonly Schema[]): Map<string, string> {
  const all = schemas.flatMap((schema) => ownFieldsOf(schema).fields);
  const alike = [...Map.groupBy(all, ({ name, form }) => `${name} ${form}`).values()];
  return new Map(
    alike
      .filter((fields) => fields.length > 1)
      .toSorted((a, b) => a.length - b.length)
      .flat()
      .map(({ name, form }) => [name, form]),
  );
}

function formList(usual: ReadonlyMap<string, string>): string {
  const sorted = [...usual].toSorted(([a], [b]) => (a < b ? -1 : 1));
  return listOf(sorted.map(([name, form]) => [code(name), form]));
}

function fieldList(schemas: Schemas, usual: ReadonlyMap<string, string>): string {
  const shown = ({ name, isOptional, form }: Field): string =>
    code(name + (isOptional ? "?" : "")) + (usual.get(name) === form ? "" : ` (${form})`);
  return listOf(
    Object.entries(schemas).map(([label, schema]) => {
      const { group, fields } = ownFieldsOf(schema);
      const shared = group === undefined ? [] : [`_${group}_`];
      return [`**${label}**`, [...shared, ...fields.map(shown)].join(", ")];
    }),
  );
}

/** Labels with the same text share an item. */
function listOf(items: readonly (readonly [label: string, text: string])[]): string {
  return [...Map.groupBy(items, ([, text]) => text)]
    .map(([text, alike]) => `- ${alike.map(([label]) => label).join(", ")}: ${text}`)
    .join("\n");
}

const events = (schemas: Schemas): Schemas =>
  Object.fromEntries(Object.entries(schemas).map(([type, schema]) => [code(type), schema]));

describe(page, () => {
  it("documents the fields of every message", async () => {
    const formats = { ...rosters, ...receipts, ...tls, ...tags };
    const keyTypes = Object.keys(keyEventTypes).filter(isKeyEventType);
    const sections: Record<string, Schemas> = {
      "fields of messages": {
        request: SignRequest,
        answer: ShareMessage,
        "round message": RoundMessageBody,
        "encrypted share": EncryptedShare,
        heartbeat: Heartbeat,
        report: NodeReport,
        "unusable share": UnusableShare,
        finding: ReportedFinding,
      },
      "fields that events share": groups,
      "fields of audit events": events(auditEvents),
      "fields of key events": events(
        Object.fromEntries(keyTypes.map((type) => [type, keyEventClass(type)])),
      ),
      "fields of object events": events(objectEvents),
      "fields of cluster events": events(
        Object.fromEntries(
          Object.entries(clusterEventTypes).map(([type, [, , name]]) => [type, formats[name]]),
        ),
      ),
      "fields of a roster change": {
        change: RosterChange,
        "entry of `add`": AddedMember,
        "entry of `tokens`": TokenEntry,
        "`settings`": StartingSettings,
      },
    };
    const usual = usualForms(Object.values(sections).flatMap((schemas) => Object.values(schemas)));
    const lists = Object.entries(sections).map(([name, schemas]) => [
      name,
      fieldList(schemas, usual),
    ]);

    let text = readFileSync(page, "utf8");
    for (const [name, list] of [["usual forms", formList(usual)], ...lists]) {
      const marked = new RegExp(`<!-- ${name} -->\\n+(- .*\\n)*`);
      expect(text).to.match(marked);
      text = text.replace(marked, () => `<!-- ${name} -->\n\n${list}\n\n`);
    }
    await expectPage(page, text);
  });
});
