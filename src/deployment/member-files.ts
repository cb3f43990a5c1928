/** @module Generates the private keys of one member or server, in a directory on its own host. */
import { dirname, join } from "node:path";
import { createUser } from "@nats-io/nkeys";
import { createIdentityFile, type PinProtection } from "../identity/identity-file.js";
import { writeSecretFile } from "../identity/secret-file.js";
import { mkdir } from "../base/process/files.js";
import { loginKeyOf } from "../streams/connection/login.js";
import {
  checkedPart,
  isMemberRole,
  requireHosts,
  type PartRole,
  type PublicPart,
} from "./public-part.js";
import { omitUndefined } from "../base/util/defined-fields.js";

export interface MemberPlan {
  readonly dir: string;
  readonly role: PartRole;
  readonly name: string;
  /** Clients only. */
  readonly protection?: PinProtection | undefined;
  /** Servers only. */
  readonly hosts?: readonly string[] | undefined;
  readonly tls: boolean;
}

/**
 * Generates a participant's keys in `dir`, and returns its public part. Identity, NATS login and TLS each have
 * a separate key.
 */
export async function createMember(plan: MemberPlan): Promise<PublicPart> {
  const { dir, role, name, protection, hosts, tls } = plan;
  const at = (...parts: string[]): string => join(dir, ...parts);
  requireHosts(hosts);
  await mkdir(dir, { recursive: true, mode: 0o700 });
  const isServer = role === "server";
  const identity = isMemberRole(role)
    ? (await createIdentityFile(at("identity.json"), name, protection)).text
    : undefined;
  const login = isServer ? undefined : await createLogin(at("login.nk"));
  const archiver = role === "auditor" ? await createLogin(at("archiver.nk")) : undefined;
  const request = async (file: string): Promise<string | undefined> =>
    tls ? await createKeyFile(file, name) : undefined;
  const tlsRequest = await request(isServer ? at("tls", "server.key") : at("key.pem"));
  const routeRequest = isServer ? await request(at("tls", "route.key")) : undefined;
  const part = { role, name, identity, login, archiver, hosts, tlsRequest, routeRequest };
  return checkedPart(omitUndefined(part));
}

/** Generates an NKey, writes its seed and returns its public key. */
export async function createLogin(file: string): Promise<string> {
  const pair = createUser();
  // The library would compute this in JavaScript, slowly and not in constant time.
  const publicKey = loginKeyOf(pair.getSeed()).nkey;
  await writeSecretFile(file, pair.getSeed());
  pair.clear();
  return publicKey;
}

async function createKeyFile(file: string, name: string): Promise<string> {
  const { createTlsKey } = await import("./tls.js");
  const { key, request } = createTlsKey(name);
  await mkdir(dirname(file), { recursive: true, mode: 0o700 });
  await writeSecretFile(file, key);
  return request;
}
