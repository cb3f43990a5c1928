/** @module pkcs11.conf, read by the module's own code, and compared with the daemon's socket and the client's tokens. */
import { loadAddon } from "../../native/kernel.js";
import { readerFor } from "./authors.js";
import { copy, edit, folderOf, substitute } from "./cures.js";
import { canRead } from "./files.js";
import type { Member } from "./member.js";
import { asOwner, type Owner } from "./owner.js";
import type { Round } from "./round.js";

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
  round: Round,
  application: Owner,
  path: string,
  client: Member | undefined,
  daemonSocket?: string,
): Promise<ModuleSettings | undefined> {
  const author = readerFor(round, path);
  if (author === undefined) return undefined;
  const user = application.uid === 0 ? author : application;
  round.user = user;
  const fetch = copy(user, `${folderOf(client?.file.name)}/pkcs11.conf`, path);
  if (!(await canRead(round, user, path, "public", fetch))) return undefined;
  const addon = loadAddon();
  const before = process.env[variable];
  process.env[variable] = path;
  const config = await asOwner(user, () => Promise.resolve(addon.moduleConfig()));
  if (before === undefined) delete process.env[variable];
  else process.env[variable] = before;
  if ("why" in config) {
    round.complain("SETTING_WRONG", `applications find no token: ${config.why}`, edit(path));
    return undefined;
  }
  if (daemonSocket !== undefined && config.socket !== daemonSocket) {
    const text = `${path} has socket = ${config.socket}, but pkcs11d.toml has socket = ${daemonSocket}; if pkcs11d.toml is the one that is wrong, correct it and restart the daemon`;
    const command = substitute(user, path, "^socket.*", `socket = ${daemonSocket}`);
    round.find("SOCKET_WRONG", text, command, path);
  }
  const tokens = client?.login?.cluster.tokensOf(client.login.name).map(({ name }) => name) ?? [];
  const strange = config.tokens.filter((token) => !tokens.includes(token));
  if (tokens.length > 0 && strange.length > 0) {
    const text = `${path} has token = ${strange.join(", ")}, but this client's tokens are ${tokens.join(", ")}`;
    round.find("TOKEN_WRONG", text, edit(path), path);
  }
  return config;
}
