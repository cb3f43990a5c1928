/**
 * @module The public part of a member or server, NAME.public.toml. `thsm enroll` writes it on the
 * participant's host, and `thsm cluster new` reads it. It holds no secret.
 */
import { isIP } from "node:net";
import { deflateSync, inflateSync } from "node:zlib";
import { stringify } from "smol-toml";
import { HsmError } from "../base/errors.js";
import { roles, type Role } from "../identity/cluster.js";
import { computeFingerprint } from "../identity/fingerprint.js";
import { memberName, userNKey } from "../identity/names.js";
import { parseToml, readText, withFileName } from "../identity/settings-file.js";
import { printWarning } from "../base/process/terminal.js";
import { validated } from "../base/validation/validate.js";
import {
  ArrayMinSize,
  Equals,
  IsArray,
  IsIn,
  IsOptional,
  IsString,
  Matches,
} from "../base/validation/validators.js";

/** The roles of cluster.toml, and the two participants that have no identity key. */
export const partRoles: readonly [...typeof roles, "provisioner", "server"] = [
  ...roles,
  "provisioner",
  "server",
];
export type PartRole = (typeof partRoles)[number];

export function isMemberRole(role: PartRole): role is Role {
  return role !== "provisioner" && role !== "server";
}

const host = /^[A-Za-z0-9:.-]{1,253}$/;

export class PublicPart {
  @Equals(1) readonly version: number = 1;
  @IsIn(partRoles) readonly role!: PartRole;
  @Matches(memberName) readonly name!: string;
  /** Public identity key. Only the roles of cluster.toml have one. */
  @IsOptional() @Matches(/^[A-Za-z0-9_-]{43}$/) readonly identity?: string;
  /** Public NKey. Servers have none. */
  @IsOptional() @Matches(userNKey) readonly login?: string;
  /** Public NKey of the auditor's login to the account with the mirrors. */
  @IsOptional() @Matches(userNKey) readonly archiver?: string;
  /** A server's host names and addresses. The first is used in cluster.toml. */
  @IsOptional()
  @IsArray()
  @ArrayMinSize(1)
  @Matches(host, { each: true })
  readonly hosts?: string[];
  /** PKCS#10, PEM; absent without TLS. */
  @IsOptional() @IsString() readonly tlsRequest?: string;
  /** A server's certificate request for its routes to other servers. */
  @IsOptional() @IsString() readonly routeRequest?: string;
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` naming what is missing for the role */
export function checkedPart(plain: object): PublicPart {
  const part = validated(PublicPart, plain, "ERR_INVALID_ARGUMENT");
  const { role, name, identity, login, hosts } = part;
  const missing =
    (isMemberRole(role) && identity === undefined && "identity") ||
    (role !== "server" && login === undefined && "login") ||
    (role === "server" && hosts === undefined && "hosts");
  if (missing !== false) {
    throw new HsmError("ERR_INVALID_ARGUMENT", `${role} ${name}: ${missing} is missing`);
  }
  return part;
}

/**
 * For a server's addresses, when they are typed. `PublicPart` is looser, because it must read what earlier releases stored.
 * @throws HsmError `ERR_INVALID_ARGUMENT`
 */
export function requireHosts(hosts: readonly string[] = []): void {
  for (const one of hosts) {
    // The members connect to a URL, whose parser also refuses a mistyped IPv4 address.
    if (
      !host.test(one) ||
      (isIP(one) === 0 && (one.includes(":") || !URL.canParse(`https://${one}`)))
    )
      throw new HsmError(
        "ERR_INVALID_ARGUMENT",
        `--host: ${JSON.stringify(one)} is not a host name or an IP address. Specify it without a port`,
      );
    if (one === "0.0.0.0" || one === "::")
      printWarning(`--host: other machines cannot reach this server at ${one}`);
  }
}

export function renderPart(part: PublicPart): string {
  const { role, name } = part;
  // The fingerprint covers this comment, so its wording must never change.
  return `# ${role} ${name} of a Threshold HSM cluster: public, for thsm cluster create\n${stringify(part)}`;
}

/** A truncated SHA-256 of the part's text, grouped so that two people can compare it by telephone. */
export function fingerprintOf(part: PublicPart): string {
  return computeFingerprint(renderPart(part));
}

export interface PartSummary extends Pick<PublicPart, "role" | "name"> {
  readonly fingerprint: string;
}

export function summarizePart(part: PublicPart): PartSummary {
  return { role: part.role, name: part.name, fingerprint: fingerprintOf(part) };
}

const linePrefix = "thsm1:";

/** The part as one word, for pasting into a command line. The compression's checksum detects a damaged copy. */
export function partLine(part: PublicPart): string {
  return `${linePrefix}${part.name}:${deflateSync(stringify(part)).toString("base64url")}`;
}

function partIn(name: string, data: string): PublicPart {
  try {
    const part = checkedPart(
      parseToml(
        inflateSync(Buffer.from(data, "base64url"), { maxOutputLength: 1 << 16 }).toString("utf8"),
      ),
    );
    if (part.name !== name) throw new RangeError("the names differ");
    return part;
  } catch (cause) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `the line of ${name.slice(0, 64)} is incomplete or altered: copy it again, without line breaks`,
      { cause },
    );
  }
}

/** Mail and chat wrap and quote a long line, and a reply repeats it. Decompression ignores the words that follow a line. */
function linesIn(text: string): PublicPart[] {
  const [, ...lines] = text.replaceAll(/[\s>]/g, "").split(linePrefix);
  const parts = lines.map((line) => {
    const [, name = "", data = ""] = /^([\w-]*):?([\w-]*)/.exec(line) ?? [];
    return partIn(name, data);
  });
  return [...new Map(parts.map((part) => [renderPart(part), part])).values()];
}

async function partsIn(source: string): Promise<PublicPart[]> {
  if (source.startsWith(linePrefix)) return linesIn(source);
  return await withFileName(source, async () => {
    const text = await readText(source);
    // A public file may have the prefix in a comment.
    const lines = /^\s*role\s*=/m.test(text) ? [] : linesIn(text);
    return lines.length > 0 ? lines : [checkedPart(parseToml(text))];
  });
}

/** Each source is a `partLine`, a public file, or a file with lines anywhere in its text. @throws HsmError `ERR_INVALID_ARGUMENT` */
export async function readParts(sources: readonly string[]): Promise<PublicPart[]> {
  return (await Promise.all(sources.map(partsIn))).flat();
}

/** `readParts` for a single participant. @throws HsmError `ERR_INVALID_ARGUMENT` */
export async function readPart(source: string): Promise<PublicPart> {
  const [part, another] = await partsIn(source);
  if (part !== undefined && another === undefined) return part;
  throw new HsmError("ERR_INVALID_ARGUMENT", `${source} has more than one line: keep only one`);
}
