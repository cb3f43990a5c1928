/** @module pkcs11.conf, read by the module's own code, and compared with the daemon's socket and the client's tokens. */
import { loadAddon } from "../../../native/kernel.js";
import { readerFor } from "../files/authors.js";
import { edit, substitute, chmod } from "../fix-commands.js";
import { canRead } from "../files/files.js";
import type { Member } from "../roles/member.js";
import { asOwner, type Owner } from "../../../process/users.js";
import type { DoctorRun } from "../doctor-run.js";
import { stat } from "node:fs/promises";
import { dirname } from "node:path";
import { remedy } from "../../remedies.js";

export interface ModuleSettings {
  readonly socket: string;
  readonly tokens: readonly string[];
}

const variable = "THSM_PKCS11_CONF";

/** The file that the module reads if it is loaded from this environment. */
export function moduleConfigPath(): string {
  return process.env[variable] || "/etc/thsm/pkcs11.conf";
}

/** `daemonSocket` is where the daemon listens, if it is configured on this machine. */
export async function readModuleConfig(
  run: DoctorRun,
  application: Owner,
  path: string,
  client: Member | undefined,
  daemonSocket?: string,
): Promise<ModuleSettings | undefined> {
  const author = readerFor(run, path);
  if (author === undefined) return undefined;
  const user = application.uid === 0 ? author : application;
  run.user = user;
  if (!(await canRead(run, user, path, "public", remedy("rejoin")))) return undefined;
  const addon = loadAddon();
  const before = process.env[variable];
  process.env[variable] = path;
  const config = await asOwner(user, () => Promise.resolve(addon.moduleConfig()));
  if (before === undefined) delete process.env[variable];
  else process.env[variable] = before;
  if ("why" in config) {
    run.reportError("SETTING_WRONG", `applications find no token: ${config.why}`, edit(path));
    return undefined;
  }
  if (daemonSocket !== undefined && config.socket !== daemonSocket) {
    const text = `${path} has socket = ${config.socket}, but pkcs11d.toml has socket = ${daemonSocket}; if pkcs11d.toml is the one that is wrong, correct it and restart the daemon`;
    const command = substitute(user, path, "^socket.*", `socket = ${daemonSocket}`);
    run.report("SOCKET_WRONG", text, command, path);
  }
  if (user.uid === author.uid) await checkReaders(run, author, path, config.socket);
  const tokens = client?.login?.cluster.tokensOf(client.login.name).map(({ name }) => name) ?? [];
  const unknownTokens = config.tokens.filter((token) => !tokens.includes(token));
  if (tokens.length > 0 && unknownTokens.length > 0) {
    const text = `${path} has token = ${unknownTokens.join(", ")}, but this client's tokens are ${tokens.join(", ")}`;
    run.report("TOKEN_WRONG", text, edit(path), path);
  }
  return config;
}

/** The applications' users may be unknown. A socket that others may use shows that there are some. */
async function checkReaders(
  run: DoctorRun,
  owner: Owner,
  path: string,
  socket: string,
): Promise<void> {
  if (((await modeOf(socket)) & 0o066) === 0) return;
  const lack = "so other users' applications find no token";
  if (((await modeOf(path)) & 0o044) === 0)
    run.report(
      "FILE_MODE",
      `only its owner can read ${path}, ${lack}`,
      chmod(owner, path, "a+r"),
      path,
    );
  else if (((await modeOf(dirname(path))) & 0o011) === 0)
    run.report(
      "FILE_MODE",
      `only its owner can enter ${dirname(path)}, ${lack}`,
      chmod(owner, dirname(path), "o+x"),
      dirname(path),
    );
}

async function modeOf(file: string): Promise<number> {
  return (await stat(file).catch(() => undefined))?.mode ?? 0;
}
