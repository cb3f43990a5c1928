/** @module Generates the keys of a member or NATS server on its own host, and describes its public part. */
import { existsSync } from "node:fs";
import { readdir } from "node:fs/promises";
import { join, resolve } from "node:path";
import { HsmError } from "../../base/errors.js";
import { omitUndefined } from "../../base/util/defined-fields.js";
import { identityFingerprint } from "../../identity/approvals.js";
import { requirePin, type PinProtection } from "../../identity/identity-file.js";
import { withPassphraseFile, type SavePassphrase } from "../../identity/passphrase-file.js";
import { newPin, newRecoveryCode } from "../../identity/recovery-code.js";
import { requireSafeDirectory, writeFileDurably } from "../../identity/secret-file.js";
import { fillDirectory } from "../../deployment/new-directory.js";
import { chmod, chown, mkdir, rm, writeFile } from "../../base/process/files.js";
import { createMember } from "../../deployment/member-files.js";
import {
  checkedPart,
  fingerprintOf,
  readPart,
  renderPart,
  requireHosts,
  type PublicPart,
} from "../../deployment/public-part.js";
import { layouts, type HostRole } from "../../deployment/layouts.js";
import {
  asCaller,
  asOwner,
  currentUser,
  isServiceUser,
  type Owner,
} from "../../base/process/users.js";
import { ownerOf } from "../../base/process/trust.js";
import { asHost } from "./host.js";

export interface IdentityOptions {
  readonly role: HostRole;
  readonly name: string;
  readonly out?: string;
  readonly state?: string;
  readonly pinSource?: string;
  readonly pinOut?: string;
  readonly recoveryOut?: string;
  readonly host?: readonly string[];
}

export interface CreatedIdentity {
  /** False if the identity existed, and no file was written. */
  readonly changed: boolean;
  readonly publicPart: string;
  /** The fingerprint of the whole public file. */
  readonly fingerprint: string;
  /** Members only: the fingerprint of the identity key alone, which approvals and restore requests show. */
  readonly identity?: string;
  /** Where a generated PIN was written. */
  readonly pinFile?: string;
  /** Clients only. Absent if the code was written to a file. */
  readonly recoveryCode?: string;
}

/** Outside /etc, which has the identity that the PIN opens. */
export const defaultPinFile = "/var/lib/thsm.pin";

const privateFiles = ["identity.json", "login.nk", "key.pem"];

/** @throws HsmError `ERR_INVALID_ARGUMENT`, `ERR_CONFLICT`, `ERR_UNTRUSTED_FILE`; no files are left behind */
export async function generateIdentity(
  flags: IdentityOptions,
  readPin: () => Promise<string>,
): Promise<CreatedIdentity> {
  const { role, host: hosts, pinSource, recoveryOut } = flags;
  if ((role === "server") !== (hosts !== undefined)) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      "--host is required for the role server, and not allowed with other roles",
    );
  }
  if (role !== "client" && (pinSource ?? flags.pinOut ?? recoveryOut) !== undefined) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `--pin-source, --pin-out and --recovery-out are only for clients: the role ${role} has no PIN`,
    );
  }
  if (role !== "node" && flags.state !== undefined)
    throw new HsmError("ERR_INVALID_ARGUMENT", "--state is only for nodes");
  const dir = resolve(flags.out ?? layouts[role].dir);
  const isInstalled = role === "client" && dir === layouts.client.dir;
  const pinFile =
    flags.pinOut ?? (isInstalled && pinSource === undefined ? defaultPinFile : undefined);
  return await withPassphraseFile(recoveryOut, dir, (saveCode) =>
    withPassphraseFile(pinFile, dir, async (savePin) => {
      if (pinFile === undefined) return await writeIdentity(flags, dir, readPin, saveCode);
      const generate = async (): Promise<string> => {
        const pin = newPin();
        // The PIN is saved first, so that a crash leaves no identity without it.
        await savePin(pin);
        return pin;
      };
      return { ...(await writeIdentity(flags, dir, generate, saveCode)), pinFile };
    }),
  );
}

async function writeIdentity(
  flags: IdentityOptions,
  dir: string,
  readPin: () => Promise<string>,
  save: SavePassphrase,
): Promise<CreatedIdentity> {
  const { role, name, host: hosts, recoveryOut } = flags;
  const protection = role === "client" ? newProtection(await readPin()) : undefined;
  const publicPart = join(dir, `${name}.public.toml`);
  const state = stateOf(flags, dir);
  const write = async (): Promise<PublicPart> => {
    const part = await createMember({
      dir: state ?? dir,
      role,
      name,
      hosts,
      protection,
      tls: true,
    });
    await writeFile(publicPart, renderPart(part));

    // Other users' applications must read pkcs11.conf here. Each secret file is readable only by its owner.
    if (role === "client") await chmod(dir, 0o755);
    if (recoveryOut !== undefined && protection !== undefined) {
      // The code must stay out of the service's reach.
      await asCaller(() => save(protection.recoveryCode));
    }
    return part;
  };
  const fill = async (): Promise<PublicPart> => {
    // Otherwise the service would refuse these keys only after the roster has listed them.
    await requireSafeDirectory(dir);
    if (state === undefined) return await write();
    await prepareState(state);
    return await write().catch(async (error: unknown) => {
      // These files are new, and no roster can list their keys.
      for (const file of privateFiles) await rm(join(state, file), { force: true });
      throw error;
    });
  };
  // The directory of an earlier identity is still its service's.
  const owners = [dir, state ?? dir].map((one) => ownerOf([one]));
  const user = owners.find((one) => one !== undefined && isServiceUser(one.uid)) ?? currentUser();
  // One user writes both directories.
  for (const one of state === undefined || user.uid === currentUser().uid ? [] : [dir, state])
    await giveTo(user, one);
  const part = await asOwner(user, () => fillDirectory(dir, fill));
  const isShown = protection !== undefined && recoveryOut === undefined;
  return {
    changed: true,
    publicPart,
    ...fingerprintsOf(part),
    ...(isShown ? { recoveryCode: protection.recoveryCode } : {}),
  };
}

/** Where a node's private keys wait until `thsm join` moves them into its vault. Undefined if that is `dir`. */
function stateOf({ role, state }: IdentityOptions, dir: string): string | undefined {
  const isInstalled = role === "node" && dir === layouts.node.dir;
  return state === undefined ? (isInstalled ? layouts.node.state : undefined) : resolve(state);
}

async function prepareState(state: string): Promise<void> {
  const held = ["secret", "keys", "journal", ...privateFiles].filter((name) =>
    existsSync(join(state, name)),
  );
  if (held.length > 0) {
    const text = `${state} already has ${held.join(", ")}. If these belong to another member, name another directory with --state. If this node has only lost its configuration, restore that from a backup. Otherwise move ${state} aside, and keep it until the cluster no longer needs its keys`;
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  await mkdir(state, { recursive: true, mode: 0o700 });
  await requireSafeDirectory(state);
}

/** Only the packages' own directories change their owner, because a service could have chosen another path. */
async function giveTo({ uid, gid }: Owner, dir: string): Promise<void> {
  const isPackaged = dir === layouts.node.dir || dir === layouts.node.state;
  if (!isPackaged || ownerOf([dir])?.uid === uid) return;
  await mkdir(dir, { recursive: true, mode: 0o700 });
  if ((await readdir(dir)).every((name) => name === "lost+found")) await chown(dir, uid, gid);
}

/** The identity that the same options have created before. A server keeps its keys at a new address. */
export async function existingIdentity(
  flags: IdentityOptions,
): Promise<CreatedIdentity | undefined> {
  const { role, name, host, out = layouts[role].dir } = flags;
  const publicPart = resolve(out, `${name}.public.toml`);
  const held = await readPart(publicPart).catch(() => undefined);
  if (held?.role !== role || (held.hosts === undefined) !== (host === undefined)) return undefined;
  requireHosts(host);
  const state = stateOf(flags, resolve(out));
  // A roster must not admit keys that are gone, as under a later mount. A node that has joined checks its own files.
  const signs = [join(out, "node.toml"), join(out, "login.nk"), join(state ?? out, "login.nk")];
  if (state !== undefined && !signs.some((one) => existsSync(one))) {
    const text = `${state} lacks the private keys of ${name}: mount that directory. If they are lost, empty ${out}, and repeat this command`;
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  const part =
    held.hosts?.join() === host?.join()
      ? held
      : checkedPart(Object.assign({}, held, { hosts: host }));
  if (part !== held) await asHost(out, () => writeFileDurably(publicPart, renderPart(part), 0o644));
  return { changed: part !== held, publicPart, ...fingerprintsOf(part) };
}

function fingerprintsOf(part: PublicPart): Pick<CreatedIdentity, "fingerprint" | "identity"> {
  const identity = part.identity && identityFingerprint(part.identity);
  return omitUndefined({ fingerprint: fingerprintOf(part), identity });
}

function newProtection(pin: string): Required<PinProtection> {
  requirePin(pin);
  return { pin, recoveryCode: newRecoveryCode() };
}
