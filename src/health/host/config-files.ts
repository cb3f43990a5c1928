/** @module Finds the configuration files on this machine. Root lists their names, and opens none of them. */
import { existsSync } from "node:fs";
import { readdir, stat } from "node:fs/promises";
import { basename, dirname, join, resolve } from "node:path";
import { agentFiles } from "../../deployment/agent-config.js";
import { bundleName } from "../../deployment/bundle.js";
import { layouts, renewalTimers } from "../../deployment/layouts.js";
import { codeOf, HsmError, reasonOf } from "../../base/errors.js";
import { anybody, authorsOf, resolvePath, statOf } from "../../base/process/trust.js";
import { currentUser, userWith } from "../../base/process/users.js";
import { runJob } from "../jobs/run-job.js";
import { remedy } from "../remedies.js";
import type { DoctorRun } from "./doctor-run.js";
import {
  identifyConfig,
  kindByName,
  type ConfigKind,
  type Identified,
} from "./files/config-kinds.js";
import { shellQuote } from "./fix-commands.js";
import { installedKnotConfig } from "./token/knot-settings.js";

export interface ConfigFile extends Identified {
  readonly kind: ConfigKind;
  /** For a NATS server, that of agent.toml. */
  readonly path: string;
  /** The packaged Knot uses it. Its process may have named it, so root must not read it. */
  readonly isInstalled?: boolean;
}

const variables = ["THSM_CONFIG", "THSM_OPERATOR_CONFIG", "THSM_AUDITOR_CONFIG"];
const signerKinds = new Set<ConfigKind>(["knot", "bind", "opendnssec"]);
export const memberKinds: ReadonlySet<ConfigKind> = new Set<ConfigKind>([
  "node",
  "member",
  "provisioner",
]);

/**
 * Searches the named files and folders, or the standard locations if none are named.
 * @throws HsmError `ERR_INVALID_ARGUMENT` if they have no configuration
 */
export async function findConfigFiles(
  run: DoctorRun,
  named: readonly string[],
): Promise<ConfigFile[]> {
  const all = new Map<string, ConfigFile>();
  const search = async (roots: readonly string[], advice?: string): Promise<void> => {
    const { count } = run.results;
    const found: ConfigFile[] = [];
    for (const root of roots) {
      const below = await findBelow(run, root, 2);
      found.push(...below.filter((file) => isExpected(file, root, named.length > 0)));
    }
    for (const file of found) all.set(file.path, file);
    if (advice === undefined || found.length > 0 || run.results.count > count) return;
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `found no readable Threshold HSM configuration in ${advice}`,
    );
  };
  for (const path of named)
    await search([resolve(path)], `${path}: specify a configuration file, or its directory`);
  if (named.length === 0) {
    await search(
      await standardRoots(),
      "/etc/thsm and /etc/nats: run this command as root, specify a file, or see docs/install/install.md",
    );
    await search(["/etc/bind/named.conf", "/etc/opendnssec/conf.xml"]);
    const path = await installedKnotConfig();
    if (existsSync(path)) all.set(path, all.get(path) ?? { kind: "knot", path, isInstalled: true });
  }
  return [...all.values()];
}

/** A service's user must not be able to add another program's configuration to its own directory. */
function isExpected({ kind, path }: ConfigFile, root: string, isNamed: boolean): boolean {
  if (signerKinds.has(kind)) return path === root || (isNamed && basename(path) === "knot.conf");
  return isNamed || root !== layouts.server.dir || kind === "server";
}

/** /etc/thsm comes first, because the first client is the one that applications use. */
async function standardRoots(): Promise<string[]> {
  // A second role on one machine has a directory such as /etc/thsm-auditor.
  const own = (await readdir("/etc")).filter((name) => /^thsm(-[\w-]+)?$/.test(name));
  return [
    ...own.toSorted().map((name) => join("/etc", name)),
    layouts.server.dir,
    ...variables.flatMap((name) => process.env[name] ?? []).map((file) => dirname(resolve(file))),
    ...renewalTimers().map(({ dir }) => dir),
  ];
}

/** Recurses, because the directory of a single-machine cluster has a subdirectory for each member. */
async function findBelow(run: DoctorRun, path: string, depth: number): Promise<ConfigFile[]> {
  let names;
  try {
    const isFile = !(await stat(path)).isDirectory() || kindByName(path) === "knot";
    if (isFile) return await identify(run, path);
    names = await readdir(path);
  } catch (error) {
    if (codeOf(error) === "ENOENT") return [];
    const text = `could not look for configuration files in ${path}: ${reasonOf(error)}`;
    // These directories may belong to other programs, so lack of access is only a note.
    if (/^\/(etc|var\/lib)\/(knot|bind|opendnssec)\//.test(path) || depth < 2) run.note(text);
    else run.report("UNCHECKED", text, "sudo thsm doctor");
    return [];
  }
  const has = (...parts: string[]): boolean => existsSync(join(path, ...parts));
  // On the admin workstation, the members' folders only hold copies for other machines, without the keys.
  const keyed = names.filter((name) => has(name, "identity.json"));
  const isWorkstation = has("plan.toml") && keyed.every((name) => has(name, "operator.toml"));
  const found: ConfigFile[] = [];
  for (const name of isWorkstation ? ["plan.toml", "provisioner", ...keyed] : names) {
    const file = join(path, name);
    if (statOf(file)?.isDirectory() === true) {
      if (depth > 0) found.push(...(await findBelow(run, file, depth - 1)));
    } else if (/\.(toml|conf)$/.test(name) && (isWorkstation || name !== "plan.toml")) {
      found.push(...(await identify(run, file)));
    }
  }
  // A node's keys are in its data directory, which has a file `secret`.
  const isKey = (name: string): boolean =>
    /^login\.nk$|\.identity\.enc$/.test(name) ||
    (path === layouts.node.dir && name.endsWith(".public.toml"));
  const hasMember = found.some((one) => memberKinds.has(one.kind) && dirname(one.path) === path);
  if (names.some(isKey) && !has("secret") && !hasMember) {
    const text = `${path} has a member's keys, but not its node.toml, client.toml, operator.toml or auditor.toml: run thsm join with its bundle, and then restore your own settings`;
    const fix = has(bundleName)
      ? `thsm join ${shellQuote(join(path, bundleName))}`
      : remedy("rejoin");
    run.report("FILE_MISSING", text, fix);
  }
  return found;
}

async function identify(run: DoctorRun, path: string): Promise<ConfigFile[]> {
  const usual = kindByName(path);
  if (usual === "server") return [{ kind: usual, path: join(dirname(path), agentFiles.config) }];
  if (usual !== undefined && usual !== "daemon") return [{ kind: usual, path }];
  // Reading a pipe would block for as long as its writer chooses.
  if (usual === undefined && resolvePath(path).found?.isFile() !== true) return [];
  // The owner of the innermost entry learns nothing by reading the file.
  const author = authorsOf(path).findLast((uid) => uid !== anybody);
  const reader = author === undefined ? currentUser() : userWith(author, author);
  try {
    const { kind, ...links } = await runJob(reader, identifyConfig, path, run);
    return kind === undefined ? [] : [{ ...links, kind, path }];
  } catch (error) {
    if (usual !== undefined) return [{ kind: usual, path }];
    run.note(`did not check ${path}: ${reasonOf(error)}`);
    return [];
  }
}
