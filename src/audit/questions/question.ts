/**
 * @module Parses an audit query: a request id, a signature in base64, or an RRSIG record from a zone file or
 * `dig`.
 */
import { namedCurves } from "../../dns/ecdsa-curves.js";
import { fromDer } from "../../base/util/ecdsa-der.js";
import { HsmError } from "../../base/errors.js";
import { toBase64url } from "../../base/util/encoding.js";
import { absolute, algorithmName, typeName } from "../../dns/names.js";
import { isSupportedAlgorithm, rrsigOf, zoneRecords, type Rrsig } from "../../dns/master-file.js";
import { readZone } from "./zone-file.js";

/** Which signings are meant. */
export type Question =
  | { readonly rid: string }
  /** `signature` in base64url. */
  | { readonly signature: string; readonly rrsig?: Rrsig };

const ridForm = /^[A-Za-z0-9_-]{22}$/;
const base64Form = /^[A-Za-z0-9+/_-]{86,1400}={0,2}$/;

/** The start of RRSIG data, as `dig +short` prints it: type, algorithm, labels, TTL, two times and a key tag. */
const rdataForm =
  /^(?=[a-z][\w-]*\s+(?:\d+|[a-z][\w-]+)\s+\d+\s+\d+\s+\d{5,14}\s+\d{5,14}\s+\d+\s)/gim;
/** A record that was copied without its owner name. */
const namelessForm = /^(?=(?:RRSIG|TYPE46)\s)/gim;

/**
 * The first question in a text.
 * @throws HsmError `ERR_INVALID_ARGUMENT` if the text has no request id, signature or RRSIG
 */
export async function parseQuestion(text: string): Promise<Question> {
  const [first] = await parseQuestions(text);
  if (first === undefined) throw new RangeError("the text names no request or signature");
  return first;
}

/**
 * All questions in a text. Every RRSIG counts, because an unauthorised one may appear among legitimate ones.
 * @throws HsmError `ERR_INVALID_ARGUMENT` if the text has no request id, signature or RRSIG
 */
export async function parseQuestions(text: string): Promise<Question[]> {
  const trimmed = text.trim();
  if (ridForm.test(trimmed)) return [{ rid: trimmed }];
  const records = trimmed.replaceAll(rdataForm, "RRSIG ").replaceAll(namelessForm, ". ");
  // A signature that was broken over lines, as openssl and `dig +multiline` print it.
  const joined = trimmed.replaceAll(/\s/g, "");
  if (base64Form.test(joined) && !/\b(?:RRSIG|TYPE46)\b/i.test(records)) {
    const signature = Buffer.from(joined, "base64");
    // DER does not name the curve, so take the smallest one that r and s fit.
    const [plain = signature] = namedCurves.flatMap(
      ({ numberLength }) => fromDer(signature, numberLength) ?? [],
    );
    return [{ signature: toBase64url(plain) }];
  }
  const questions: Question[] = [];
  if (/\s(?:RRSIG|TYPE46)\s/i.test(records)) {
    // Text that is copied from a web page may have no-break spaces.
    const lines = records.split(/\r\n?|\n/).map((line) => line.replaceAll(/\s/g, " "));
    for await (const record of zoneRecords(lines)) {
      if (record.type === "RRSIG") questions.push(ofRecord(rrsigOf(record)));
    }
  }
  if (questions.length > 0) return questions;
  throw new HsmError(
    "ERR_INVALID_ARGUMENT",
    "expected a request id (22 characters), a signature in base64, or RRSIG records",
  );
}

/** Whether the question is an RRSIG with an algorithm that the cluster does not support. */
export function isForeign(question: Question): boolean {
  return "rrsig" in question && !isSupportedAlgorithm(question.rrsig?.algorithm ?? 0);
}

/** Describes a question for the user. */
export function nameQuestion(question: Question): string {
  if ("rid" in question) return `request ${question.rid}`;
  const { rrsig, signature } = question;
  if (rrsig === undefined) return `the signature ${signature.slice(0, 12)}…`;
  const { owner, covered, keyTag, algorithm, inception } = rrsig;
  const whose = `by key ${keyTag} (${algorithmName(algorithm)})`;
  return `the signature of ${owner} ${covered} ${whose} with inception ${inception}`;
}

/** The RRSIGs of a name and type in a zone file. @throws HsmError `ERR_INVALID_ARGUMENT` for none */
export async function questionsOfZone(
  file: string,
  { owner, type, keyTag }: { owner: string; type: string; keyTag?: number },
): Promise<Question[]> {
  const questions: Question[] = [];
  let apex = ".";
  for await (const record of readZone(file)) {
    if (record.type === "SOA") apex = record.owner;
    if (record.type !== "RRSIG") continue;
    const rrsig = rrsigOf(record);
    // Typed by a person: `www`, `www.example.org` and `www.example.org.` are the same.
    const isOwner = [absolute(owner, apex), absolute(owner, ".")].includes(rrsig.owner);
    const isTag = keyTag === undefined || rrsig.keyTag === keyTag;
    if (isOwner && isTag && rrsig.covered === typeName(type)) questions.push(ofRecord(rrsig));
  }
  if (questions.length > 0) return questions;
  const by = keyTag === undefined ? "" : ` by key ${keyTag}`;
  const text = `${file} has no RRSIG for ${owner} ${type.toUpperCase()}${by}`;
  throw new HsmError("ERR_INVALID_ARGUMENT", text);
}

function ofRecord(rrsig: Rrsig): Question {
  return { signature: rrsig.signature, rrsig };
}
