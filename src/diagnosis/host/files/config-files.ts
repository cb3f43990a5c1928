/**
 * Finds and classifies the Threshold HSM configuration files on this machine.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { readdir, stat } from "node:fs/promises";
import { basename, dirname, join, resolve } from "node:path";
import { codeOf, HsmError, reasonOf } from "../../../errors.js";
import { parseToml, readText } from "../../../identity/settings-file.js";
import { shellQuote } from "../fix-commands.js";
import { asOwner, currentUser } from "../../../process/users.js";
import type { DoctorRun } from "../doctor-run.js";
import { anybody, asAuthor, authorsOf } from "../../../process/trust.js";
import { installedKnotConfig } from "../token/knot-settings.js";
import { bundleName } from "../../../deployment/bundle.js";
import { layouts, renewalTimers } from "../../../deployment/layouts.js";
import { remedy } from "../../remedies.js";

/**
 * "member": a configuration with a NATS login; "daemon": pkcs11d.toml; "server": nats-server's configuration;
 * "module": pkcs11.conf.
 */
export interface ConfigFile {
  readonly kind:
    | "member"
    | "daemon"
    | "server"
    | "module"
    | "plan"
    | "knot"
    | "bind"
    | "opendnssec";
  readonly path: string;
}

const applications = ["/etc/bind/named.conf", "/etc/opendnssec/conf.xml"];
const variables = ["THSM_CONFIG", "THSM_OPERATOR_CONFIG", "THSM_AUDITOR_CONFIG"];
/** A file with one of these names is checked even if it is empty, damaged or unreadable. */
const usualNames: Readonly<Record<string, ConfigFile["kind"]>> = {
  "node.toml": "member",
  "client.toml": "member",
  "operator.toml": "member",
  "auditor.toml": "member",
  "provisioner.toml": "member",
  "pkcs11d.toml": "daemon",
  "pkcs11.conf": "module",
  "server.conf": "server",
  "plan.toml": "plan",
  "knot.conf": "knot",
  "named.conf": "bind",
};

/**
 * Searches the named files and folders, or the standard locations if none are named.
 * @throws HsmError `ERR_INVALID_ARGUMENT` for a named path without any configuration
 */
export async function findConfigFiles(
  run: DoctorRun,
  named: readonly string[],
): Promise<ConfigFile[]> {
  const roots = named.length > 0 ? named : await standardRoots();
  const configFiles = new Map<string, ConfigFile>();
  for (const root of roots) {
    const before = run.findings.length;
    const files = await filesIn(run, resolve(root), 2);
    const found = (await classifyFiles(run, files)).filter((one) =>
      isExpected(one, resolve(root), named.length > 0),
    );
    for (const configFile of found) configFiles.set(configFile.path, configFile);
    if (named.length > 0 && found.length === 0 && run.findings.length === before) {
      const text = `found no readable Threshold HSM configuration in ${root}: specify a configuration file, or its directory`;
      throw new HsmError("ERR_INVALID_ARGUMENT", text);
    }
  }
  return [...configFiles.values()];
}

/** A service's user must not be able to add another program's configuration to its own directory. */
function isExpected({ kind, path }: ConfigFile, root: string, isNamed: boolean): boolean {
  if (kind === "knot" || kind === "bind" || kind === "opendnssec")
    return path === root || (isNamed && basename(path) === "knot.conf");
  return isNamed || root !== "/etc/nats" || kind === "server";
}

async function standardRoots(): Promise<string[]> {
  // A second role on one machine has a directory such as /etc/thsm-auditor.
  const own = (await readdir("/etc")).filter((name) => /^thsm(-[\w-]+)?$/.test(name));
  const known = variables.flatMap((name) => process.env[name] ?? []).map((file) => dirname(file));
  const workstations = renewalTimers().flatMap(({ dir }) => (existsSync(dir) ? dir : []));
  return [
    ...own.map((name) => join("/etc", name)),
    "/etc/nats",
    ...known,
    ...workstations,
    await installedKnotConfig(),
    ...applications,
  ];
}

/** Recurses, because the directory of a single-machine cluster has a subdirectory for each member. */
async function filesIn(run: DoctorRun, path: string, depth: number): Promise<string[]> {
  let entries;
  try {
    if (!(await stat(path)).isDirectory() || isKnotDatabase(path)) return [path];
    entries = await readdir(path, { withFileTypes: true });
  } catch (error) {
    if (codeOf(error) === "ENOENT") return [];
    const text = `could not look for configuration files in ${path}: ${reasonOf(error)}`;
    // These directories may belong to other programs, so lack of access is only a note.
    if (/^\/(etc|var\/lib)\/(knot|bind|opendnssec)\//.test(path) || depth < 2) run.note(text);
    else run.report("UNCHECKED", text, "sudo thsm doctor");
    return [];
  }
  // On the admin workstation, the members' folders only hold copies for other machines, without the keys.
  const plan = join(path, "plan.toml");
  const keyed = entries.filter(({ name }) => existsSync(join(path, name, "identity.json")));
  if (
    existsSync(plan) &&
    keyed.every(({ name }) => existsSync(join(path, name, "operator.toml")))
  ) {
    const own = [plan];
    for (const name of ["provisioner", ...keyed.map((one) => one.name)])
      own.push(...(await filesIn(run, join(path, name), 0)));
    return own;
  }
  const files: string[] = [];
  for (const entry of entries) {
    const file = join(path, entry.name);
    if (entry.isDirectory()) files.push(...(depth > 0 ? await filesIn(run, file, depth - 1) : []));
    else if (/\.(toml|conf)$/.test(entry.name) && file !== plan) files.push(file);
  }
  // A node's keys are in its data directory.
  const sign =
    path === layouts.node.dir
      ? /^login\.nk$|\.public\.toml$|\.identity\.enc$/
      : /^login\.nk$|\.identity\.enc$/;
  const hasKeys =
    !entries.some(({ name }) => name === "secret") && entries.some(({ name }) => sign.test(name));
  if (hasKeys && !(await classifyFiles(run, files)).some((one) => one.kind === "member")) {
    const text = `${path} has a member's keys, but not its node.toml, client.toml, operator.toml or auditor.toml: run thsm join with its bundle, and then restore your own settings`;
    const bundle = join(path, bundleName);
    const fix = existsSync(bundle) ? `thsm join ${shellQuote(bundle)}` : remedy("rejoin");
    run.report("FILE_MISSING", text, fix);
  }
  return files;
}

/** Classifies files by content, because a node's file may have any name. Falls back to the file name. */
async function classifyFiles(run: DoctorRun, paths: readonly string[]): Promise<ConfigFile[]> {
  const configFiles: ConfigFile[] = [];
  for (const path of paths) {
    if (basename(path) === "agent.toml" && existsSync(join(dirname(path), "agent.nk"))) {
      configFiles.push({ kind: "server", path: join(dirname(path), "server.conf") });
      continue;
    }
    if (isKnotDatabase(path)) {
      configFiles.push({ kind: "knot", path });
      continue;
    }
    const isFile = (await stat(path).catch(() => undefined))?.isFile() === true;
    const author = authorsOf(path).findLast((uid) => uid !== anybody);
    const reader = author === undefined ? currentUser() : asAuthor(author);
    const text = isFile ? await asOwner(reader, () => readText(path)).catch(() => undefined) : "";
    const kind = kindOf(path, text ?? "") ?? usualNames[basename(path)];
    if (kind !== undefined) configFiles.push({ kind, path });
    else if (text === undefined && author !== undefined)
      run.note(`did not check ${path}, which ${reader.name} cannot read`);
  }
  return configFiles;
}

function isKnotDatabase(path: string): boolean {
  return existsSync(join(path, "data.mdb"));
}

function kindOf(path: string, text: string): ConfigFile["kind"] | undefined {
  if (path.endsWith(".xml") || /^\s*</.test(text))
    return text.includes("libthsm-pkcs11") ? "opendnssec" : undefined;
  if (/^jetstream \{/m.test(text)) return "server";
  if (/^(server|zone|keystore):/m.test(text)) return "knot";
  // Only the name tells the module's file from a damaged pkcs11d.toml.
  if (path.endsWith(".conf")) return /^[ \t]*socket[ \t]*=/im.test(text) ? "module" : undefined;
  try {
    const fields = parseToml(text);
    if ("loginFile" in fields) return "member";
    return "socket" in fields && "client" in fields ? "daemon" : undefined;
  } catch {
    return /^loginFile\b/m.test(text) ? "member" : undefined;
  }
}
