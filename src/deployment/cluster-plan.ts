/**
 * @module Out of what a cluster's files are made, and plan.toml in its directory, which keeps it: with it a member is
 * added, and certificates are made anew, without asking everybody again. Holds no secret.
 */
import { existsSync } from "node:fs";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { stringify } from "smol-toml";
import { HsmError } from "../errors.js";
import { memberName } from "../identity/names.js";
import { fileProblem, parseToml, readText } from "../identity/settings-file.js";
import { validated } from "../validation/validate.js";
import {
  Equals,
  IsArray,
  IsBoolean,
  IsInt,
  IsNumber,
  IsObject,
  IsOptional,
  IsString,
  Matches,
} from "../validation/validators.js";
import { checkedPart, type PartRole, type PublicPart } from "./public-part.js";

/** The folder of each participant below a cluster's directory. */
export type FolderOf = (part: Pick<PublicPart, "role" | "name">) => string;

export interface TokenPlan {
  readonly name: string;
  readonly clients: readonly string[];
}

export interface ClusterPlan {
  readonly dir: string;
  readonly folderOf: FolderOf;
  readonly name: string;
  /** How many nodes sign with new keys; the clients' default, a majority, when absent. */
  readonly threshold?: number;
  readonly tokens: readonly TokenPlan[];
  /** Nodes and clients that are gone for good: named for what they did, and let in no more. */
  readonly retired?: readonly string[];
  /** Where members find the NATS servers, when not at the first host of each, at `port`. */
  readonly servers?: readonly string[];
  readonly port: number;
  /** On which address NATS listens: one that every server has, or "host" for each server's own. Default: all. */
  readonly listen?: string;
  /** Where a NATS server finds its folder and keeps its streams, on its machine. */
  readonly natsDir: string;
  readonly natsStoreDir: string;
  /** Where a member finds its folder, on its machine. Default: as its public file says, or /etc/thsm. */
  readonly memberDir?: FolderOf;
  /** Bytes on disk that the streams may take on each server; absent: the renderer's default. */
  readonly natsBytes?: number;
  /** HTTP monitoring, on the server's loopback address. */
  readonly monitorPort?: number;
  /** fsync before each acknowledgement; needs nats-server 2.10. */
  readonly syncAlways?: boolean;
  /** Where nodes keep their data, on their machine or relative to their folder. */
  readonly dataDir: string;
  /** What new nodes get as the setting of this name. */
  readonly destroyDelayDays?: number;
  /** The daemon's socket, an absolute path. */
  readonly socket: string;
  /** Where a client counts wrong PINs; beside its identity when absent. */
  readonly pinAttemptsFile?: string;
  /** File with the PIN as the client sees it, so that the command line need not ask. */
  readonly pinSource?: string;
  /** Where nodes and daemons show their figures: what they have as the setting `metrics`. */
  readonly metrics?: string;
  /** With TLS and certificates for everybody; needed unless all hosts are loopback addresses. */
  readonly tls: boolean;
}

const fileName = "plan.toml";

class PlanFile {
  @Equals(1) readonly version: number = 1;
  @Matches(memberName) readonly name!: string;
  @IsOptional() @IsInt() readonly threshold?: number;
  @IsArray() readonly tokens!: TokenPlan[];
  @IsOptional() @IsString({ each: true }) readonly servers?: string[];
  @IsInt() readonly port!: number;
  @IsOptional() @IsString() readonly listen?: string;
  @IsString() readonly natsDir!: string;
  @IsString() readonly natsStoreDir!: string;
  @IsOptional() @IsInt() readonly natsBytes?: number;
  @IsOptional() @IsInt() readonly monitorPort?: number;
  @IsOptional() @IsBoolean() readonly syncAlways?: boolean;
  @IsString() readonly dataDir!: string;
  @IsOptional() @IsNumber() readonly destroyDelayDays?: number;
  @IsString() readonly socket!: string;
  @IsOptional() @IsString() readonly pinAttemptsFile?: string;
  @IsOptional() @IsString() readonly pinSource?: string;
  @IsOptional() @IsString() readonly metrics?: string;
  @IsBoolean() readonly tls!: boolean;
  @IsOptional() @Matches(memberName, { each: true }) readonly retired?: string[];
  /** Folder → public part. */
  @IsObject() readonly members!: Readonly<Record<string, object>>;
}

export async function writePlan(plan: ClusterPlan, parts: readonly PublicPart[]): Promise<void> {
  const { dir, folderOf, memberDir: _, ...facts } = plan;
  const members = Object.fromEntries(parts.map((part) => [folderOf(part), part]));
  const text = stringify({ version: 1, ...facts, members });
  await writeFile(
    join(dir, fileName),
    `# Input for thsm cluster change and thsm cluster renew. This file is not secret. Keep it with the CA.\n${text}`,
  );
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` when `dir` is no cluster's directory, or not all of it */
export async function readPlan(dir: string): Promise<{ plan: ClusterPlan; parts: PublicPart[] }> {
  const file = join(dir, fileName);
  if (!existsSync(file)) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `${file} does not exist: --dir must be the directory that thsm cluster create or thsm init created. If the file is lost, run ` +
        "thsm cluster create --out ./next and complete all steps in docs/members.md, “If plan.toml is lost”. Otherwise retired members get their logins back",
    );
  }
  try {
    const {
      version: _,
      members,
      ...facts
    } = validated(PlanFile, parseToml(await readText(file)), "ERR_INVALID_ARGUMENT");
    const folders = new Map<string, string>();
    const parts = Object.entries(members).map(([place, plain]) => {
      const part = checkedPart(plain);
      folders.set(part.name, place);
      return part;
    });
    return { plan: { ...facts, dir, folderOf: ({ name }) => folders.get(name) ?? name }, parts };
  } catch (cause) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `${fileProblem(file, cause)}; --dir must be the directory that thsm cluster create or thsm init created`,
      { cause },
    );
  }
}

/** Made when it is not there: it may have gone to its host. */
export async function folder({ dir, folderOf }: ClusterPlan, part: PublicPart): Promise<string> {
  const at = join(dir, folderOf(part));
  await mkdir(at, { recursive: true, mode: 0o700 });
  return at;
}

export function ofRole(parts: readonly PublicPart[], role: PartRole): readonly PublicPart[] {
  return parts.filter((part) => part.role === role);
}

/** The names of those that a client may use. */
export function tokensOf({ tokens }: Pick<ClusterPlan, "tokens">, client: string): string[] {
  return tokens.flatMap(({ name, clients }) => (clients.includes(client) ? [name] : []));
}

export function isRetired({ retired = [] }: ClusterPlan, name: string): boolean {
  return retired.includes(name);
}
