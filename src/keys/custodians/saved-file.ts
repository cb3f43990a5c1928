/** @module Reads the JSON files that people carry by mail and on removable media: key files, backups and their state files, requests and answers. */
import { HsmError } from "../../base/errors.js";
import { beginningOf, normalizedText, readSmallFile } from "../../base/util/small-file.js";

type Kind = "key file" | "backup" | "key state" | "answer" | "request";

/**
 * The largest file of each kind. With 32 nodes and 16 custodians, a key takes under 300 kB in a backup or a request, and 3
 * kB in an answer. A request must fit into a string.
 */
export const maxBytes: Readonly<Record<Kind, number>> = {
  "key file": 1 << 20,
  backup: 1 << 20,
  "key state": 1 << 20,
  answer: 160 << 20,
  request: 480 << 20,
};

/**
 * The file as thsm wrote it, even if a program has changed its encoding or line ends. A backup thus keeps its recorded hash.
 * @throws HsmError `ERR_INVALID_ARGUMENT` for a file that is too long or is not JSON, and what `node:fs` throws
 */
export async function readSavedFile(path: string, kind: Kind): Promise<Buffer> {
  const text = normalizedText(await readSmallFile(path, maxBytes[kind]));
  try {
    JSON.parse(text);
  } catch {
    // Without the parser's message, which quotes the file.
    throw new HsmError("ERR_INVALID_ARGUMENT", `not a valid ${kind}: ${explainDamage(text)}`);
  }
  return Buffer.from(text, "utf8");
}

const types = { backup: "thsm-key-backup", answer: "thsm-restore-answer" } as const;

/**
 * Whether a file in a directory is of this kind. Mail programs and people rename files, so the content counts too. The usual
 * name suffices, so that a damaged file is reported. A draft, or a copy that someone has set aside, is not in use.
 */
export async function isSavedFile(path: string, kind: keyof typeof types): Promise<boolean> {
  if (path.endsWith(`.${kind}`)) return true;
  if (/(~|\.(tmp|old|bak|orig))$/.test(path)) return false;
  return new RegExp(`^\\s*\\{[^{]*"type":\\s*"${types[kind]}"`).test(await beginningOf(path));
}

function explainDamage(text: string): string {
  if (text === "\n") return "the file is empty";
  if (!text.startsWith("{")) return "the file is not JSON, or has other text before the first {";
  if (text.endsWith("}\n")) return "its JSON is damaged, or a mail program has wrapped its lines";
  return "the file is truncated, or has other text after the last }";
}
