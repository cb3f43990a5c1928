/** @module What a configuration file configures. */
import { existsSync } from "node:fs";
import { basename, join } from "node:path";
import { readText } from "../../../identity/settings-file.js";
import { pathsIn } from "../../../base/process/service-user.js";

/** A `member` is a client, an operator or an auditor. `daemon` is pkcs11d.toml, and `module` is pkcs11.conf. */
export type ConfigKind =
  | "node"
  | "member"
  | "provisioner"
  | "daemon"
  | "module"
  | "server"
  | "plan"
  | "knot"
  | "bind"
  | "opendnssec";

/** A file with one of these names is checked even if it is empty, damaged or unreadable. */
const usualNames = new Map<string, ConfigKind>([
  ["node.toml", "node"],
  ["client.toml", "member"],
  ["operator.toml", "member"],
  ["auditor.toml", "member"],
  ["provisioner.toml", "provisioner"],
  ["pkcs11d.toml", "daemon"],
  ["pkcs11.conf", "module"],
  ["server.conf", "server"],
  ["agent.toml", "server"],
  ["plan.toml", "plan"],
  ["knot.conf", "knot"],
  ["named.conf", "bind"],
]);

/** Any other file has the kind of the first pattern that matches it. */
const contents: readonly (readonly [RegExp, ConfigKind])[] = [
  [/libthsm-pkcs11[^<]{0,99}<\/Module>/, "opendnssec"],
  [/^(server|zone|keystore):/m, "knot"],
  [/^[ \t]*dataDir\b/m, "node"],
  [/^[ \t]*client[ \t]*=/m, "daemon"],
  [/^[ \t]*socket[ \t]*=/im, "module"],
  [/^[ \t]*loginFile\b/m, "member"],
];

export interface Identified {
  readonly kind: ConfigKind | undefined;
  /** Of a daemon. */
  readonly clientFile?: string | undefined;
  readonly socket?: string | undefined;
}

export function kindByName(path: string): ConfigKind | undefined {
  // Knot's configuration may be a database.
  return existsSync(join(path, "data.mdb")) ? "knot" : usualNames.get(basename(path));
}

/** @throws as `readText`, for a file with an unusual name */
export async function identifyConfig(path: string): Promise<Identified> {
  let kind = kindByName(path);
  if (kind === undefined) {
    const text = await readText(path);
    kind = contents.find(([pattern]) => pattern.test(text))?.[1];
    if (kind === "member" && !/^[ \t]*name\b/m.test(text)) kind = "provisioner";
  }
  if (kind !== "daemon") return { kind };
  return { kind, clientFile: pathsIn(path, "client")[0], socket: pathsIn(path, "socket")[0] };
}
