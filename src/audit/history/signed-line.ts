/** @module The format of an auditor's own files: one line of JSON, and one with a signature. */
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

/** The first line, if the auditor has signed it. */
export function signedLine(domain: string, text: string, owner: Bookkeeper): string | undefined {
  const [line = "", signature = ""] = text.split("\n");
  const { identity } = owner.cluster.find("auditor", owner.auditor) ?? {};
  const bytes = Buffer.from(signature, "base64url");
  return identity?.verify(Buffer.from(domain + line), bytes) === true ? line : undefined;
}
