/** @module Where each role lives on a machine, and which of a bundle's members or servers this machine is. */
import { createPrivateKey, X509Certificate } from "node:crypto";
import { existsSync } from "node:fs";
import { readdir } from "node:fs/promises";
import { isIP } from "node:net";
import { dirname, join } from "node:path";
import { serversIn, type Bundle } from "../../deployment/bundle.js";
import { certifiedHosts, memberSlot, serverSlots } from "../../deployment/cluster-certificates.js";
import { readPart, type PublicPart } from "../../deployment/public-part.js";
import { HsmError } from "../../base/errors.js";
import { readCluster, roles } from "../../identity/cluster.js";
import { acceptReissue } from "../../identity/reissue.js";
import { parseToml, readText } from "../../identity/settings-file.js";
import { readSmallFile } from "../../base/util/small-file.js";
import { layouts, type HostRole } from "../../deployment/layouts.js";
import { asOwner, currentUser } from "../../base/process/users.js";
import { pathsIn } from "../../base/process/service-user.js";
import { ownerOf } from "../../base/process/trust.js";

export interface Host extends Omit<PublicPart, "version" | "role"> {
  readonly dir: string;
  readonly role: HostRole;
  /** Where a node has its login and its TLS key, if not in `dir`. */
  readonly secrets?: string | undefined;
}

/** `state` is the data directory that the administrator has named. @throws HsmError `ERR_INVALID_ARGUMENT` if there is no host */
export async function findHosts(given: string | undefined, state?: string): Promise<Host[]> {
  const dirs =
    given === undefined ? [...new Set(Object.values(layouts).map(({ dir }) => dir))] : [given];
  const hosts: Host[] = [];
  for (const dir of dirs) {
    const host = await asHost(dir, () => hostIn(dir));
    if (host !== undefined) hosts.push(await withSecrets(host, state));
  }
  if (hosts.length > 0) return hosts;
  throw new HsmError(
    "ERR_INVALID_ARGUMENT",
    `found no identity in ${dirs.join(", ")}: run this command as root, after thsm enroll, or specify --dir. If a node has lost that directory, restore it from a backup`,
  );
}

async function withSecrets(host: Host, state: string | undefined): Promise<Host> {
  const { dir, role, name } = host;
  if (role !== "node") return host;
  const secrets = await asHost(dir, async () => {
    const [login] = pathsIn(join(dir, "node.toml"), "loginFile");
    const isLegacy = pathsIn(join(dir, "node.toml"), "identityFile").length > 0;
    if (login !== undefined && !(isLegacy && existsSync(join(dir, "key.pem"))))
      return dirname(login);
    const places = [dir, state ?? [], layouts.node.state].flat();
    const found = places.find((one) =>
      ["login.nk", "key.pem"].some((file) => existsSync(join(one, file))),
    );
    if (found !== undefined || isLegacy) return found;
    const text = `found no private keys of ${name} in ${places.join(" or ")}: mount its data directory, or name that directory with --state. If the keys are lost, empty ${dir}, and run thsm enroll again`;
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  });
  return secrets === dir ? host : { ...host, secrets };
}

/** Root acts as the directory's owner, who could have placed links in it. There may be no configuration yet. */
export async function asHost<T>(dir: string, action: () => Promise<T>): Promise<T> {
  return await asOwner(ownerOf([dir]) ?? currentUser(), action);
}

/** A machine that `thsm init` of a release up to 0.6.0 installed has no public file, so its configuration comes first. */
async function hostIn(dir: string): Promise<Host | undefined> {
  const files: string[] = await readdir(dir).catch(() => []);
  const role = roles.find((one) => files.includes(`${one}.toml`));
  if (role !== undefined && files.includes("cluster.toml")) {
    const { name, cluster } = parseToml(await readText(join(dir, `${role}.toml`)));
    const member = (await readCluster(join(dir, "cluster.toml"))).find(role, String(name));
    if (
      member === undefined ||
      (cluster !== "cluster.toml" && cluster !== join(dir, "cluster.toml"))
    ) {
      throw new HsmError(
        "ERR_INVALID_CONFIG",
        `${join(dir, role)}.toml must use the cluster.toml beside it, which must list this ${role}`,
      );
    }
    return { dir, role, name: member.name, identity: member.identity.text, login: member.login };
  }
  const own = files.filter((file) => file.endsWith(".public.toml"));
  if (own.length > 1)
    throw new HsmError(
      "ERR_INVALID_CONFIG",
      `${dir} has several public files: keep only this host's`,
    );
  const part = own[0] === undefined ? undefined : await readPart(join(dir, own[0]));
  if (part !== undefined)
    return part.role === "provisioner"
      ? undefined
      : Object.assign({}, part, { dir, role: part.role });
  const conf = files.includes("server.conf") ? await readText(join(dir, "server.conf")) : "";
  const name = conf.includes("Threshold HSM")
    ? /^server_name: "([\w-]+)"/m.exec(conf)?.[1]
    : undefined;
  return name === undefined ? undefined : { dir, role: "server", name };
}

/** The text of the files that `install` may write, except certificates. It rewrites some without changing them. */
export async function settingsIn(dir: string): Promise<string> {
  const names = (await readdir(dir)).filter((name) => /\.(toml|conf|bundle)$/.test(name));
  const read = (name: string): Promise<string> => readText(join(dir, name)).catch(() => "");
  return (await Promise.all(names.toSorted().map(read))).join("\0");
}

export interface CertificateUpdate {
  /** Path → content. */
  readonly files: ReadonlyMap<string, string>;
  readonly changesAuthority: boolean;
  /** A server gets a certificate for other names or addresses. */
  readonly changesHosts: boolean;
}

/**
 * Under the same CA, a certificate is replaced only by a later one with the same content, as in a renewal,
 * or by one for the addresses with which this server has enrolled again.
 * @throws HsmError `ERR_INVALID_ARGUMENT` unless the certificates are for this host's own keys
 */
export async function certificatesFor(
  { dir, role, name, hosts, secrets = dir }: Host,
  { file: bundle }: Bundle,
): Promise<CertificateUpdate> {
  const files = new Map<string, string>();
  let [changesAuthority, changesHosts] = [false, false];
  const slots = role === "server" ? serverSlots(serversIn(bundle).length > 1) : [memberSlot];
  for (const { usage, file, caFile } of bundle.authorities.length > 0 ? slots : []) {
    const [pem, caPem] = [
      bundle.certificates[`${name} ${usage}`],
      bundle.authorities[usage === "route" ? 1 : 0],
    ];
    if (pem === undefined || caPem === undefined) throw swapped(name, "certificate");
    const [next, ca] = [new X509Certificate(pem), new X509Certificate(caPem)];
    const secret = await readSmallFile(
      join(
        secrets,
        role !== "server" ? "key.pem" : usage === "route" ? "tls/route.key" : "tls/server.key",
      ),
    );
    const key = createPrivateKey(secret);
    secret.fill(0);
    if (!next.checkPrivateKey(key) || !next.verify(ca.publicKey))
      throw swapped(name, "certificate");
    const [held, heldCa] = await Promise.all(
      [file, caFile].map((one) => certificateAt(join(dir, one))),
    );
    // A CA with a date in the future must not prevent its own replacement.
    const heldSince = Date.parse(heldCa?.validFrom ?? "");
    if (Date.parse(ca.validFrom) < heldSince && heldSince <= Date.now()) {
      throw new HsmError(
        "ERR_CONFLICT",
        `nothing was changed: the bundle's CA is older than this host's. Ask for a current bundle. Only if the other administrators confirm that this host has the wrong CA, move ${join(dir, caFile)} aside`,
      );
    }
    if (heldCa?.raw.equals(ca.raw) !== true) {
      files.set(join(dir, caFile), caPem);
      changesAuthority = true;
    }
    const isRenewal =
      held !== undefined &&
      acceptReissue(held, pem, [ca], Date.now()) !== undefined &&
      Date.parse(next.validTo) > Date.parse(held.validTo);
    // The agent's certificate has no host names.
    const isMoved =
      usage !== "member" &&
      held !== undefined &&
      hosts !== undefined &&
      !isFor(held, hosts) &&
      isFor(next, hosts);
    changesHosts ||= isMoved;
    if (held?.verify(ca.publicKey) === true && !isRenewal && !isMoved) continue;
    if (!(Date.parse(next.validFrom) <= Date.now() && Date.now() < Date.parse(next.validTo))) {
      throw new HsmError(
        "ERR_INVALID_ARGUMENT",
        `the bundle's certificate is valid from ${next.validFrom} to ${next.validTo}: check this host's clock, or run thsm cluster bundle`,
      );
    }
    files.set(join(dir, file), pem);
  }
  return { files, changesAuthority, changesHosts };
}

function isFor(certificate: X509Certificate, hosts: readonly string[]): boolean {
  const wanted = certifiedHosts(hosts);
  return (
    certificate.subjectAltName?.split(", ").length === wanted.length &&
    wanted.every((host) =>
      isIP(host) === 0 ? certificate.checkHost(host) : certificate.checkIP(host),
    )
  );
}

async function certificateAt(path: string): Promise<X509Certificate | undefined> {
  const text = existsSync(path) ? await readText(path) : "";
  try {
    return new X509Certificate(text);
  } catch {
    return undefined;
  }
}

export function swapped(name: string, what: string): HsmError {
  return new HsmError(
    "ERR_INVALID_ARGUMENT",
    `the bundle has no ${what} for the keys of ${name}. It may be outdated, thsm cluster change may not have been given the line of ${name}, or ${name} may be retired. Otherwise someone has replaced this host's public part: tell the node administrators to approve nothing`,
  );
}
