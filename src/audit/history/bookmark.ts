/**
 * @module A bookmark is an auditor's signed record of what it has read. An attacker who can edit the file but
 * lacks the auditor's identity key cannot make a later audit skip anything.
 */
import { codeOf, HsmError } from "../../base/errors.js";
import { writeFileDurably } from "../../identity/secret-file.js";
import type { IdentityKey } from "../../identity/identity-key.js";
import { memberName } from "../../identity/names.js";
import { parseJson, validated } from "../../base/validation/validate.js";
import type { Mark, Position } from "./positions.js";
import { readSmallFile } from "../../base/util/small-file.js";
import { signedLine, signLine, type Bookkeeper } from "./signed-line.js";
import { byStream } from "./sources.js";
import type { KeptStream } from "../../streams/wire/subjects.js";
import {
  ArrayMaxSize,
  Equals,
  IsArray,
  IsBoolean,
  IsInt,
  IsObject,
  Matches,
  Min,
} from "../../base/validation/validators.js";

const domain = "thsm/v1 bookmark\0";
const maxAgain = 100_000;
/** These fields are stored inside `streams`, where earlier versions ignore unknown names. */
const slotsField = "seats";
const partsField = "parts";
const firstsField = "firsts";

class BookmarkFile {
  @Equals(1) readonly version!: number;
  @Matches(memberName) readonly cluster!: string;
  @Matches(memberName) readonly auditor!: string;
  @Matches(/^\d{4}-[\d-]+T[\d:.]+Z$/) readonly time!: string;
  @IsBoolean() readonly recombined!: boolean;
  @IsObject() readonly streams!: Partial<Record<KeptStream | typeof firstsField, object>>;
  @IsObject() readonly again!: Partial<Record<KeptStream, unknown>>;
}

class PositionFields {
  @IsInt() @Min(0) readonly seq!: number;
  @Matches(/^[0-9a-f]{64}$/) readonly digest!: string;
}

class FirstsFields {
  @IsInt() @Min(1) readonly THSM_KEY!: number;
  @IsInt() @Min(1) readonly THSM_REQ!: number;
  @IsInt() @Min(1) readonly THSM_SHARE!: number;
  @IsInt() @Min(1) readonly THSM_AUDIT!: number;
}

class AgainFields {
  @IsArray() @ArrayMaxSize(maxAgain) @IsInt({ each: true }) readonly seqs!: number[];
}

/**
 * The mark in a file; undefined when there is no file.
 * @throws HsmError `ERR_UNTRUSTED_FILE` unless the auditor of this cluster signed it
 */
export async function readBookmark(
  path: string,
  { cluster, auditor }: Bookkeeper,
): Promise<Mark | undefined> {
  let text;
  try {
    text = (await readSmallFile(path)).toString("utf8");
  } catch (cause) {
    if (codeOf(cause) === "ENOENT") return undefined;
    throw new HsmError("ERR_INVALID_ARGUMENT", `cannot read the bookmark ${path}`, { cause });
  }
  const line = signedLine(domain, text, { cluster, auditor });
  if (line === undefined) {
    throw new HsmError(
      "ERR_UNTRUSTED_FILE",
      `the bookmark ${path} is not signed by auditor ${auditor} of cluster ${cluster.name}; remove it to start with a full audit`,
    );
  }
  const file = validated(BookmarkFile, parseJson(Buffer.from(line)), "ERR_INVALID_ARGUMENT");
  if (file.cluster !== cluster.name || file.auditor !== auditor) {
    const owner = `auditor ${file.auditor} of cluster ${file.cluster}`;
    throw new HsmError("ERR_UNTRUSTED_FILE", `the bookmark ${path} belongs to ${owner}`);
  }
  const { time, recombined } = file;
  const position = (stream: KeptStream): Position =>
    validated(PositionFields, file.streams[stream], "ERR_INVALID_ARGUMENT");
  const again = (stream: KeptStream): number[] =>
    validated(AgainFields, { seqs: file.again[stream] }, "ERR_INVALID_ARGUMENT").seqs;
  const knowsSeats = slotsField in file.streams;
  const mark = {
    time,
    recombined,
    knowsSeats,
    knowsParts: partsField in file.streams,
    streams: byStream(position),
    again: byStream(again),
  };
  if (file.streams[firstsField] === undefined) return mark;
  const firsts = validated(FirstsFields, file.streams[firstsField], "ERR_INVALID_ARGUMENT");
  return { ...mark, firsts: byStream((stream) => firsts[stream]) };
}

/** Replaces the file atomically: a crash leaves the old bookmark or the new one. */
export async function writeBookmark(
  path: string,
  mark: Mark,
  { cluster, auditor }: Bookkeeper,
  key: IdentityKey,
): Promise<void> {
  const { time, recombined, again } = mark;
  const streams = {
    ...mark.streams,
    ...(mark.knowsSeats ? { [slotsField]: {} } : {}),
    ...(mark.knowsParts === true && { [partsField]: {} }),
    [firstsField]: mark.firsts,
  };
  if (Object.values(again).some((seqs) => seqs.length > maxAgain)) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      "cannot write the bookmark: too many entries have findings",
    );
  }
  const head = { version: 1, cluster: cluster.name, auditor };
  const text = signLine(domain, { ...head, time, recombined, streams, again }, key);
  try {
    await writeFileDurably(path, text);
  } catch (cause) {
    throw new HsmError("ERR_INVALID_ARGUMENT", `cannot write the bookmark ${path}`, { cause });
  }
}
