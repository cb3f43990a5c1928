/** @module Which of our configuration files a machine has, and what they are for. */
import { readdir, readFile, stat } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { parse } from "smol-toml";
import { LoginSettings } from "../../identity/login-settings.js";
import { IsPath } from "../../identity/settings-file.js";
import { IsOptional, IsString } from "../../validators.js";

/** What is looked at in the file of whoever logs in to NATS; each program checks the rest of its own. */
export class MemberFile extends LoginSettings {
  @IsOptional() @IsString() readonly name?: string;
  @IsOptional() @IsPath() readonly identityFile?: string;
  /** Of a node. */
  @IsOptional() @IsPath() readonly dataDir?: string;
  /** Of a client. */
  @IsOptional() @IsPath() readonly pinSource?: string;
  @IsOptional() @IsPath() readonly pinAttemptsFile?: string;
  @IsOptional() @IsPath() readonly outboxDirectory?: string;
  @IsOptional() @IsString({ each: true }) readonly custodians?: string[];
  @IsOptional() @IsPath() readonly backupDirectory?: string;
}

/** "member": who logs in to NATS; "daemon": pkcs11d.toml; "server": of nats-server; "module": pkcs11.conf. */
export interface Place {
  readonly kind: "member" | "daemon" | "server" | "module";
  readonly path: string;
}

const standard = ["/etc/thsm", "/etc/nats"];
const variables = ["THSM_CONFIG", "THSM_OPERATOR_CONFIG", "THSM_AUDITOR_CONFIG"];

/** pkcs11d.toml. */
export class DaemonFile {
  @IsString() readonly socket!: string;
  @IsPath() readonly client!: string;
}

/** In the files and folders that are named, else where an installation has them. */
export async function findPlaces(named: readonly string[]): Promise<Place[]> {
  const known = variables.flatMap((name) => process.env[name] ?? []);
  const roots = named.length > 0 ? named : [...standard, ...known.map((file) => dirname(file))];
  const files = await Promise.all(roots.map((root) => filesIn(resolve(root), 2)));
  const places = await Promise.all([...new Set(files.flat())].map(placeOf));
  return places.flatMap((one) => one ?? []);
}

/** A folder of a cluster on one machine has a folder for each member. */
async function filesIn(path: string, depth: number): Promise<string[]> {
  const found = await stat(path).catch(() => undefined);
  if (found?.isDirectory() !== true) return found === undefined ? [] : [path];
  const entries = await readdir(path, { withFileTypes: true }).catch(() => []);
  const inside = entries.map(async (entry) => {
    const file = join(path, entry.name);
    if (entry.isDirectory()) return depth > 0 ? await filesIn(file, depth - 1) : [];
    return /\.(toml|conf)$/.test(entry.name) ? [file] : [];
  });
  return (await Promise.all(inside)).flat();
}

/** By what stands in it: a node's may have any name. */
async function placeOf(path: string): Promise<Place | undefined> {
  const text = await readFile(path, "utf8").catch(() => "");
  if (path.endsWith(".conf")) {
    if (/^jetstream \{/m.test(text)) return { kind: "server", path };
    return /^\s*socket\s*=/im.test(text) ? { kind: "module", path } : undefined;
  }
  let fields: object;
  try {
    fields = parse(text);
  } catch {
    // Its own program says what is wrong in it.
    return /(^|\/)node\.toml$/.test(path) ? { kind: "member", path } : undefined;
  }
  if ("loginFile" in fields) return { kind: "member", path };
  return "socket" in fields && "client" in fields ? { kind: "daemon", path } : undefined;
}
