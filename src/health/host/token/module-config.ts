/** @module pkcs11.conf, read by the module's own code, and compared with the daemon's socket and the client's tokens. */
import { dirname } from "node:path";
import { readText } from "../../../identity/settings-file.js";
import { loadAddon } from "../../../base/native/kernel.js";
import { resolvePath } from "../../../base/process/trust.js";
import { remedy } from "../../remedies.js";
import type { DoctorRun } from "../doctor-run.js";
import { chmod, edit } from "../fix-commands.js";

interface ModuleSettings {
  readonly socket: string;
  readonly tokens: readonly string[];
}

const variable = "THSM_PKCS11_CONF";

/** The file that the module reads if it is loaded from this environment. */
export function moduleConfigPath(): string {
  return process.env[variable] || "/etc/thsm/pkcs11.conf";
}

export async function readModuleConfig(
  run: DoctorRun,
  path: string,
): Promise<ModuleSettings | undefined> {
  const load = async (): Promise<ModuleSettings> => {
    // The module does not say why it cannot open the file.
    await readText(path);
    const before = process.env[variable];
    process.env[variable] = path;
    const config = loadAddon().moduleConfig();
    if (before === undefined) delete process.env[variable];
    else process.env[variable] = before;
    if ("why" in config) throw new Error(`applications find no token: ${config.why}`);
    return config;
  };
  return await run.load(path, load, remedy("rejoin"));
}

/** `socket` and `tokens` are those of this machine's daemon and client, if it has them. */
export async function checkModuleConfig(
  {
    path,
    socket,
    tokens = [],
  }: {
    readonly path: string;
    readonly socket: string | undefined;
    readonly tokens: readonly string[] | undefined;
  },
  run: DoctorRun,
): Promise<void> {
  const config = await readModuleConfig(run, path);
  if (config === undefined) return;
  const fix = `${edit(path)}    # then restart the applications`;
  if (socket !== undefined && config.socket !== socket)
    run.report(
      "SOCKET_WRONG",
      `${path} has socket = ${config.socket}, but pkcs11d.toml has socket = ${socket}`,
      fix,
    );
  const unknown = config.tokens.filter((token) => !tokens.includes(token));
  if (tokens.length > 0 && unknown.length > 0)
    run.report(
      "TOKEN_WRONG",
      `${path} has token = ${unknown.join(", ")}, but this client's tokens are ${tokens.join(", ")}`,
      fix,
    );
  // The applications' users may be unknown. A socket that others may use shows that there are some.
  if (!permits(config.socket, 0o066)) return;
  for (const [entry, bits, change] of [
    [path, 0o044, "a+r"],
    [dirname(path), 0o011, "o+x"],
  ] as const) {
    const text = `only its owner has access to ${entry}, so other users' applications find no token`;
    if (!permits(entry, bits)) run.report("FILE_MODE", text, chmod(entry, change));
  }
}

function permits(path: string, bits: number): boolean {
  return ((resolvePath(path).found?.mode ?? 0) & bits) !== 0;
}
