/** @module The format of an auditor's own files: one line of JSON, and one with a signature. */
import { readFile } from "node:fs/promises";
import { dirname } from "node:path";
import { mkdir } from "../../base/process/files.js";
import { writeFileDurably } from "../../identity/secret-file.js";
import { requireFile } from "./ndjson.js";
import type { Cluster } from "../../identity/cluster.js";
import type { IdentityKey } from "../../identity/identity-key.js";
import { toBase64url } from "../../base/util/encoding.js";

/** The owner of a bookmark or an acknowledgement. */
export interface Bookkeeper {
  readonly cluster: Cluster;
  readonly auditor: string;
}

export function signLine(domain: string, value: object, key: IdentityKey): string {
  const line = JSON.stringify(value);
  return `${line}\n${toBase64url(key.sign(Buffer.from(domain + line)))}\n`;
}

/** Also creates the file's directory. */
export async function writeSigned(
  path: string,
  domain: string,
  value: object,
  key: IdentityKey,
): Promise<void> {
  await mkdir(dirname(path), { recursive: true });
  await writeFileDurably(path, signLine(domain, value, key), 0o644);
}

/** Undefined if the file is unreadable, or the auditor has not signed it. */
export async function readSigned<T>(
  path: string,
  domain: string,
  owner: Bookkeeper,
): Promise<T | undefined> {
  const text = await Promise.try(() => readFile(requireFile(path), "utf8")).catch(() => "");
  const line = signedLine(domain, text, owner);
  return line === undefined ? undefined : JSON.parse(line);
}

/** The first line, if the auditor has signed it. */
export function signedLine(domain: string, text: string, owner: Bookkeeper): string | undefined {
  const [line = "", signature = ""] = text.split("\n");
  const { identity } = owner.cluster.find("auditor", owner.auditor) ?? {};
  const bytes = Buffer.from(signature, "base64url");
  return identity?.verify(Buffer.from(domain + line), bytes) === true ? line : undefined;
}
