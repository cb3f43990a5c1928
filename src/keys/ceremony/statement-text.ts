/**
 * @module The text of a statement (docs/reference/formats.md). Each statement has exactly one text, so that approvers and nodes
 * cannot read the same bytes differently.
 */
import { hash as digestOf } from "node:crypto";
import { HsmError } from "../../base/errors.js";
import { maxStatementBytes } from "../../streams/wire/guards.js";
import { ascending } from "../../base/util/threshold.js";
import {
  approverName,
  statementFault,
  type GuardHolders,
  type GuardStatement,
  type SignStatement,
  type Statement,
  type StatementHead,
} from "./statement.js";

/** SHA-256 of the text, lower-case hex. */
export function statementId(text: string): string {
  return digestOf("sha256", text, "hex");
}

/**
 * Sorts the statement's lists.
 * @throws HsmError `ERR_INVALID_ARGUMENT` if nodes would refuse the text
 */
export function formatStatement(statement: Statement): string {
  requireConsistent(statement);
  const text = print(statement);
  parseStatement(text);
  return text;
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` */
export function parseStatement(text: string): Statement {
  if (text.length > maxStatementBytes)
    throw invalid(`it is longer than ${maxStatementBytes} bytes`);
  if (/[^ -~\n]/.test(text)) {
    throw invalid(
      "it has characters other than printable ASCII and LF: copy the file without converting it",
    );
  }
  const lines = new Lines(text);
  lines.one("thsm statement 1");
  const [action] = lines.one("action (sign|guard)");
  const head = parseHead(lines);
  const statement = action === "sign" ? parseSign(lines, head) : parseGuard(lines, head);
  requireConsistent(statement);
  const expected = print(statement).split("\n");
  const actual = text.split("\n");
  if (expected.join("\n") === text) return statement;
  const line = actual.findIndex((one, i) => one !== expected[i]) + 1 || actual.length;
  throw invalid(`line ${line} is unexpected, out of order, or not in canonical form`);
}

export function formatHolders({ threshold, tolerates, nodes, backups }: GuardHolders): string[] {
  return [
    `threshold ${threshold} tolerates ${tolerates}`,
    ...sortDistinct(nodes.map(({ name, fingerprint }) => `node ${name} ${fingerprint}`)),
    ...sortDistinct(backups.map(formatBackup)),
  ];
}

export function formatBackup({ opening, fingerprints }: GuardHolders["backups"][number]): string {
  return `backup ${opening} ${sortDistinct(fingerprints).join()}`;
}

/** Unix seconds as `YYYY-MM-DDTHH:MM:SSZ`. */
export function statementTime(seconds: number): string {
  return new Date(seconds * 1000).toISOString().replace(".000Z", "Z");
}

function requireConsistent(statement: Statement): void {
  const fault = statementFault(statement);
  if (fault !== undefined) throw invalid(fault);
}

function invalid(reason: string): HsmError {
  return new HsmError("ERR_INVALID_ARGUMENT", `invalid statement: ${reason}`);
}

function print(statement: Statement): string {
  const { action, cluster, zone, keyId, key, guard, nonce } = statement;
  return [
    "thsm statement 1",
    `action ${action}`,
    `cluster ${cluster}`,
    `zone ${zone}`,
    `key ${keyId} tag ${key.tag} algorithm ${key.algorithm} sha256 ${key.digest}`,
    `guard ${guard}`,
    `nonce ${nonce}`,
    ...(action === "sign" ? signLines(statement) : formatGuard(statement)),
    "",
  ].join("\n");
}

function signLines({ dnskeys, bundles }: SignStatement): string[] {
  const keyLines = dnskeys
    .toSorted((one, other) => one.tag - other.tag)
    .map(
      ({ tag, flags, algorithm, digest }) =>
        `dnskey ${tag} flags ${flags} algorithm ${algorithm} sha256 ${digest}`,
    );
  const bundleLines = bundles.map(({ inception, expiration, ttl, keys, cds }) => {
    const period = `${statementTime(inception)} ${statementTime(expiration)}`;
    return `bundle ${period} ttl ${ttl} keys ${formatTags(keys)} cds ${cds === "delete" ? cds : formatTags(cds)}`;
  });
  return [...keyLines, ...sortDistinct(bundleLines)];
}

function formatGuard(guard: GuardStatement): string[] {
  const { authority, born, dealers, maxValidity, lookAhead, delay, quorum, approvers, move } =
    guard;
  const lines = [
    `authority ${authority}`,
    `born ${born} dealers ${formatNames(dealers)}`,
    `max-validity ${maxValidity} look-ahead ${lookAhead} delay ${delay}`,
    `quorum ${quorum}`,
    ...sortDistinct(approvers.map(({ name, key }) => `approver ${name} ${key}`)),
    ...formatHolders(guard),
  ];
  if (move === undefined) return lines;
  const { lost, survivors, repair } = move;
  lines.push(`move lost ${formatNames(lost)}`);
  if (survivors !== undefined) lines.push(`survivors ${formatNames(survivors)}`);
  if (repair !== undefined) lines.push(`repair ${formatNames(repair.nodes)} epoch ${repair.epoch}`);
  return lines;
}

function sortDistinct(texts: readonly string[]): string[] {
  return [...new Set(texts)].toSorted();
}

function formatNames(names: readonly string[]): string {
  return sortDistinct(names).join() || "none";
}

function formatTags(tags: readonly number[]): string {
  return ascending(new Set(tags)).join() || "none";
}

function parseList(list = ""): string[] {
  return list === "none" ? [] : list.split(",");
}

function parseHead(lines: Lines): StatementHead {
  const [cluster = ""] = lines.one("cluster NAME");
  const [zone = ""] = lines.one("zone ZONE");
  const [keyId = "", tag, algorithm, digest = ""] = lines.one(
    "key HEX32 tag NUMBER algorithm NUMBER sha256 HEX64",
  );
  const [guard = ""] = lines.one("guard HEX64");
  const [nonce = ""] = lines.one("nonce HEX32");
  const key = { tag: Number(tag), flags: 257, algorithm: Number(algorithm), digest };
  return { cluster, zone, keyId, key, guard, nonce };
}

function parseSign(lines: Lines, head: StatementHead): SignStatement {
  const dnskeys = lines
    .all("dnskey NUMBER flags NUMBER algorithm NUMBER sha256 HEX64")
    .map(([tag, flags, algorithm, digest = ""]) => ({
      tag: Number(tag),
      flags: Number(flags),
      algorithm: Number(algorithm),
      digest,
    }));
  const bundles = lines
    .all("bundle TIME TIME ttl NUMBER keys TAGS cds CDS")
    .map(([inception = "", expiration = "", ttl, keys, cds]) => ({
      inception: Date.parse(inception) / 1000,
      expiration: Date.parse(expiration) / 1000,
      ttl: Number(ttl),
      keys: parseList(keys).map(Number),
      cds: cds === "delete" ? ("delete" as const) : parseList(cds).map(Number),
    }));
  return { action: "sign", ...head, dnskeys, bundles };
}

function parseGuard(lines: Lines, head: StatementHead): GuardStatement {
  const numbers = (form: string): number[] => lines.one(form).map(Number);
  const [authority] = lines.one("authority (approvers|administrators)");
  const [born, dealers] = lines.one("born (locked|open) dealers NAMES");
  const [maxValidity = 0, lookAhead = 0, delay = 0] = numbers(
    "max-validity NUMBER look-ahead NUMBER delay NUMBER",
  );
  const [quorum = 0] = numbers("quorum NUMBER");
  const approvers = lines
    .all("approver PERSON SSHKEY")
    .map(([name = "", key = ""]) => ({ name, key }));
  const [threshold = 0, tolerates = 0] = numbers("threshold NUMBER tolerates NUMBER");
  const nodes = lines
    .all("node NAME HEX32")
    .map(([name = "", fingerprint = ""]) => ({ name, fingerprint }));
  const backups = lines
    .all("backup NUMBER FINGERPRINTS")
    .map(([opening, list]) => ({ opening: Number(opening), fingerprints: parseList(list) }));
  const [move] = lines.all("move lost NAMES");
  const [survivors] = lines.all("survivors NAMES");
  const [repair] = lines.all("repair NAMES epoch NUMBER");
  const losses = {
    ...(survivors && { survivors: parseList(survivors[0]) }),
    ...(repair && { repair: { nodes: parseList(repair[0]), epoch: Number(repair[1]) } }),
  };
  return {
    action: "guard",
    ...head,
    authority: authority === "approvers" ? authority : "administrators",
    born: born === "locked" ? born : "open",
    dealers: parseList(dealers),
    maxValidity,
    lookAhead,
    delay,
    quorum,
    approvers,
    threshold,
    tolerates,
    nodes,
    backups,
    ...(move === undefined ? {} : { move: { lost: parseList(move[0]), ...losses } }),
  };
}

const placeholders: Readonly<Record<string, RegExp>> = {
  NUMBER: /\d{1,10}/,
  HEX32: /[0-9a-f]{32}/,
  HEX64: /[0-9a-f]{64}/,
  NAME: /[\w-]{1,64}/,
  NAMES: /[\w-]{1,64}(?:,[\w-]{1,64})*/,
  PERSON: approverName,
  ZONE: /\S{1,1024}/,
  TIME: /\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ/,
  TAGS: /\d{1,5}(?:,\d{1,5})*/,
  CDS: /none|delete|\d{1,5}(?:,\d{1,5})*/,
  SSHKEY: /\S+ \S+/,
  FINGERPRINTS: /[0-9a-f]{32}(?:,[0-9a-f]{32})*/,
};

/** Reads lines by their form, and returns the values of its placeholders and alternatives. */
class Lines {
  readonly #lines: string[];
  #count = 0;

  constructor(text: string) {
    this.#lines = text.split("\n");
  }

  one(form: string): string[] {
    const pattern = form.replace(/[A-Z]\w+/g, (name) => `(${placeholders[name]?.source})`);
    const match = new RegExp(`^${pattern}$`).exec(this.#lines[this.#count++] ?? "");
    if (match === null) throw invalid(`line ${this.#count} must have the form "${form}"`);
    return match.slice(1);
  }

  /** The following lines that start with the form's first word. */
  all(form: string): string[][] {
    const start = form.slice(0, form.indexOf(" ") + 1);
    const found: string[][] = [];
    while (this.#lines[this.#count]?.startsWith(start) === true) found.push(this.one(form));
    return found;
  }
}
