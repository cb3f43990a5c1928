/** @module The field tables of docs/reference/formats.md are made from the classes that validate the messages. */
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
import { expectTables, tableOf } from "./tables.js";

type Schema = new () => object;
type Schemas = Readonly<Record<string, Schema>>;

const page = "docs/reference/formats.md";
const code = (text: unknown): string => `\`${String(text).replaceAll("|", "\\|")}\``;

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

/** The name and the value of each field but `type`. */
function fieldsOf(schema: Schema): string[][] {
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
    return [code(field + (isOptional ? "?" : "")), value.filter((text) => text !== "").join("; ")];
  });
}

const parentOf = (schema: Schema): Schema => Object.getPrototypeOf(schema) as Schema;

/** A schema that extends one of these gets a row for it, instead of repeating its fields. */
const groups: Schemas = {
  record: Proposal,
  "client's key event": ClientEvent,
  "party's key event": PartyEvent,
  "node's key event": NodeEvent,
  "session event": parentOf(auditEvents.result),
  "node's audit event": parentOf(auditEvents.checkpoint),
  "object event": parentOf(objectEvents["object-removed"]),
};

function rowsOf(schema: Schema): string[][] {
  const group = Object.entries(groups).find(([, base]) => schema.prototype instanceof base);
  if (group === undefined) return fieldsOf(schema);
  const inherited = new Set(fieldsOf(group[1]).map((row) => row.join()));
  const own = fieldsOf(schema).filter((row) => !inherited.has(row.join()));
  return [["…", `the fields of: ${group[0]}`], ...own];
}

function rendered(title: string, schemas: Schemas, label = (name: string) => name): string {
  const rows = Object.entries(schemas).flatMap(([name, schema]) =>
    rowsOf(schema).map((row, index) => [index === 0 ? label(name) : ""].concat(row)),
  );
  return tableOf([title, "Field", "Value"], rows);
}

const events = (schemas: Schemas): string => rendered("`type`", schemas, code);

describe(page, () => {
  it("documents the fields of every message", async () => {
    const formats = { ...rosters, ...receipts, ...tls, ...tags };
    const keyTypes = Object.keys(keyEventTypes).filter(isKeyEventType);
    await expectTables(page, {
      "fields of messages": rendered("Message", {
        request: SignRequest,
        answer: ShareMessage,
        "round message": RoundMessageBody,
        "encrypted share": EncryptedShare,
        heartbeat: Heartbeat,
        report: NodeReport,
        "unusable share": UnusableShare,
        finding: ReportedFinding,
      }),
      "fields that events share": rendered("Group", groups),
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
      "fields of a roster change": rendered("Object", {
        change: RosterChange,
        "entry of `add`": AddedMember,
        "entry of `tokens`": TokenEntry,
        "`settings`": StartingSettings,
      }),
    });
  });
});
