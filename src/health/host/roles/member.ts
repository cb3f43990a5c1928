/** @module Checks common to all members: the configuration, keys that match cluster.toml, and the certificate. */
import { existsSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { provisioner } from "../../../deployment/nats-permissions.js";
import { noRoster, readCluster, type Cluster, type Role } from "../../../identity/cluster.js";
import { readIdentityFile } from "../../../identity/identity-file.js";
import type { LoginSettings } from "../../../identity/login-settings.js";
import { mayLogIn } from "../../../identity/membership.js";
import type { TlsFiles } from "../../../streams/connection/certificates.js";
import { readLoginKey } from "../../../streams/connection/login.js";
import { remedy } from "../../remedies.js";
import type { DoctorRun } from "../doctor-run.js";
import { checkCertificates } from "../files/certificates.js";
import { checkDirectory } from "../files/directories.js";
import { checkSecret } from "../files/secrets.js";
import { edit, restore, type Fix } from "../fix-commands.js";
import type { Service } from "../services/service.js";

/** Only the provisioner has no name, and cluster.toml does not list it. */
export type MemberSettings = LoginSettings & {
  readonly name?: string;
  readonly identityFile?: string;
};

/** All that a member needs to log in to NATS. */
export interface Login {
  readonly name: string;
  readonly role: Role | "provisioner";
  readonly cluster: Cluster;
  readonly loginFile: string;
  readonly tls: TlsFiles | undefined;
}

const afterRetirement: Record<Role, string> = {
  node: "systemctl disable --now thsm-node@node",
  client: "systemctl disable --now thsm-pkcs11d.socket thsm-pkcs11d",
  auditor: "systemctl disable --now thsm-archive.timer thsm-monitor",
  operator: "thsm enroll operator NAME --out DIR",
};

/** Returns undefined if a finding keeps the member from connecting. `replace` brings its lost keys back. */
export async function checkMember(
  run: DoctorRun,
  path: string,
  settings: MemberSettings,
  service: Service | undefined,
  replace?: Fix,
): Promise<Login | undefined> {
  const { name = provisioner, loginFile, tlsKey, tlsCert, cluster: clusterFile } = settings;
  // An auditor signs its bookmarks with this key, although auditor.toml does not name it.
  const implied = join(dirname(path), "identity.json");
  const isImplied = basename(path) === "auditor.toml" && existsSync(implied);
  const identityFile = settings.identityFile ?? (isImplied ? implied : undefined);
  const areReadable = await run.passes(path, async () => {
    for (const file of [identityFile, loginFile, tlsKey])
      if (file !== undefined) await checkSecret(run, file, replace);
  });
  const cluster = await run.attempt("SETTING_WRONG", remedy("rejoin"), () =>
    readCluster(clusterFile),
  );
  if (cluster === undefined || !areReadable) return undefined;
  if (cluster.roster === undefined) {
    run.report(
      "SETTING_WRONG",
      noRoster(clusterFile).message,
      "thsm cluster upgrade    # on the admin workstation",
    );
    return undefined;
  }
  for (const directory of new Set([dirname(clusterFile), dirname(tlsCert ?? clusterFile)]))
    await checkDirectory(run, {
      path: directory,
      setting: "for new rosters and certificates",
      service,
    });
  const isOwn = await run.passes(`the keys of ${name}`, () =>
    checkKeys(run, path, settings, identityFile, cluster),
  );
  const role = cluster.members.find((one) => one.name === name)?.role ?? "provisioner";
  const login = await run.load(path, async () => {
    const tls = cluster.tlsOf(settings);
    if (tls !== undefined && (await checkCertificates(run, tls, name)) === undefined)
      return undefined;
    return { name, role, cluster, loginFile, tls } satisfies Login;
  });
  return isOwn ? login : undefined;
}

async function checkKeys(
  run: DoctorRun,
  path: string,
  { name, loginFile, cluster: clusterFile }: MemberSettings,
  identityFile: string | undefined,
  cluster: Cluster,
): Promise<void> {
  run.recordCheck(`whether the keys of ${name ?? provisioner} match ${clusterFile}`);
  const login = await run.attempt("KEY_WRONG", restore(loginFile), () => readLoginKey(loginFile));
  const holders = new Map<string, Cluster["members"][number] | undefined>();
  if (login)
    holders.set(
      loginFile,
      cluster.members.find((one) => one.login === login.nkey),
    );
  if (identityFile !== undefined) {
    const identity = await run.attempt("KEY_WRONG", restore(identityFile), () =>
      readIdentityFile(identityFile),
    );
    if (identity) holders.set(identityFile, cluster.byKeyId(identity.publicKey.keyId));
  }
  const listed = cluster.members.find((one) => one.name === name);
  const [holder, ...others] = holders.values();
  const areOneMembers = others.length > 0 && others.every((one) => one === holder);
  if (holder !== listed && (listed === undefined || areOneMembers)) {
    const text = `${path} has the name ${name ?? provisioner}, but by ${clusterFile} its keys are those of ${describe(holder)}: correct the name, get the current roster, or restore this member's own keys`;
    run.report("SETTING_WRONG", text, holder ? edit(path) : remedy("rejoin"));
  } else if (listed === undefined) {
    if (name === undefined) return;
    const text = `${clusterFile} has no member ${name}: the file is outdated, or from another cluster`;
    run.report("SETTING_WRONG", text, remedy("rejoin"));
  } else if (!mayLogIn(listed, Date.now())) {
    const text = `${clusterFile} lists ${name} as retired, so it cannot log in; disable its service, or add this machine under a new name (docs/operate/members.md)`;
    run.report("KEY_WRONG", text, afterRetirement[listed.role]);
  } else {
    for (const [file, owner] of holders) {
      const text = `${file} is not the key that ${clusterFile} lists for ${name}; it belongs to ${describe(owner)}. Restore the original file. If it is lost, replace the member (docs/operate/members.md)`;
      if (owner !== listed) run.report("KEY_WRONG", text, restore(file));
    }
  }
}

function describe(member: { readonly role: Role; readonly name: string } | undefined): string {
  return member === undefined ? "no member" : `${member.role} ${member.name}`;
}
