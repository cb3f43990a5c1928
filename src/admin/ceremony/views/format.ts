/** @module Times, durations, digests and paragraphs, as the screens of a ceremony show them. */
import { hash } from "node:crypto";
import { statementTime } from "../../../keys/ceremony/statement-text.js";
import type { StatementKey } from "../../../keys/ceremony/statement.js";
import { largestUnit } from "../../../base/util/durations.js";

export const day = 86_400;
const screenWidth = 80;

/** UTC, to the minute. */
export function minuteOf(seconds: number): string {
  return statementTime(seconds).slice(0, 16).replace("T", " ");
}

export function lengthOf(seconds: number): string {
  const [unit, size] = largestUnit(seconds);
  const count = Number((seconds / size).toFixed(1));
  return `${count} ${unit}${count === 1 ? "" : "s"}`;
}

/** In groups that people can read out. */
export function grouped(hex: string): string {
  return hex.replaceAll(/.{8}(?!$)/g, "$& ");
}

export function keyName({ flags, tag }: StatementKey): string {
  return `${flags === 257 ? "KSK" : "ZSK"} ${tag}`;
}

/** As `ssh-keygen -l` prints it. `key` is `KEYTYPE BASE64`. */
export function sshFingerprint(key: string): string {
  return `SHA256:${hash("sha256", Buffer.from(key.split(" ")[1] ?? "", "base64"), "base64").replace("=", "")}`;
}

/** Wraps the text, and indents it by the width of `lead`. */
export function paragraph(text: string, lead = ""): string {
  const lines =
    text.match(new RegExp(`\\S.{0,${screenWidth - lead.length - 1}}(?= |$)|\\S+`, "g")) ?? [];
  return lead + lines.join(`\n${" ".repeat(lead.length)}`);
}
