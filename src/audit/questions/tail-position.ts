/** @module How far `thsm audit tail` has come in each stream, and the file that keeps this across restarts. */
import { HsmError, reasonOf, wrapError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { isMissing, writeFileDurably } from "../../identity/secret-file.js";
import { IsCount, MayBeAbsent } from "../../streams/wire/fields.js";
import type { KeptStream } from "../../streams/wire/subjects.js";
import { readSmallFile } from "../../base/util/small-file.js";
import { parseJson, validated } from "../../base/validation/validate.js";
import { Equals, IsObject, Matches } from "../../base/validation/validators.js";
import { byStream } from "../history/sources.js";

/** The last entry of each stream that is done. Its hash, if it is known, shows whether the stream is still the same. */
export type TailPosition = Readonly<
  Record<KeptStream, { readonly seq: number; readonly hash?: string | undefined }>
>;

class CursorFile {
  @Equals(1) readonly version!: number;
  @Matches(/^.+$/) readonly cluster!: string;
  @IsObject() readonly streams!: Partial<Record<KeptStream, object>>;
}

class Place {
  @IsCount() readonly seq!: number;
  @MayBeAbsent() @Matches(/^[0-9a-f]{64}$/) readonly hash?: string;
}

/**
 * Undefined if there is no file. A damaged one is an error, because a new start would skip entries.
 * @throws HsmError `ERR_INVALID_ARGUMENT`
 */
export async function readCursor(
  path: string,
  { name }: Cluster,
): Promise<TailPosition | undefined> {
  const code = "ERR_INVALID_ARGUMENT";
  try {
    const { cluster, streams } = validated(CursorFile, parseJson(await readSmallFile(path)), code);
    if (cluster !== name) throw new HsmError(code, `it belongs to cluster ${cluster}`);
    return byStream((stream) => validated(Place, streams[stream], code));
  } catch (cause) {
    if (isMissing(cause)) return undefined;
    const text = `cannot use the cursor file ${path}: ${reasonOf(cause)}. To start again, remove it, and specify --last`;
    throw new HsmError(code, text, { cause });
  }
}

/** A crash leaves the old position or the new one. @throws HsmError `ERR_INVALID_ARGUMENT` */
export async function writeCursor(
  path: string,
  { name }: Cluster,
  streams: TailPosition,
): Promise<void> {
  try {
    await writeFileDurably(path, `${JSON.stringify({ version: 1, cluster: name, streams })}\n`);
  } catch (cause) {
    throw wrapError("ERR_INVALID_ARGUMENT", `cannot write the cursor file ${path}`, cause);
  }
}
