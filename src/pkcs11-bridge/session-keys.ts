/**
 * @module Session keys (CKA_TOKEN = FALSE), which the daemon destroys when their session, login or application
 * ends. Each key's record has an owner and a lease, so it survives a daemon restart and expires without a
 * daemon.
 */
import { createHash } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import type { HsmClient, KeyBond, KeyInfo } from "../client/index.js";
import { describeError } from "../errors.js";
import type { Application } from "./application.js";

/** A session key expires at most this long after its daemon stops, unless another daemon takes over. */
const leaseMs = 6 * 3_600_000;
/** How long a disconnected application has to reconnect. */
const regainMs = 2000;

/** Identifies an application in key records, without revealing its secret id. */
export function programTag(application: string, uid: number): string {
  const text = `thsm/v1 program\0${uid}\0${application}`;
  return createHash("sha256").update(text).digest("hex").slice(0, 32);
}

/** The tag of the application that owns this session key. */
export function programOf({ owner }: KeyInfo): string | undefined {
  return owner?.split(".")[0];
}

export function isOwnedBy(key: KeyInfo, tag: string): boolean {
  return programOf(key) === tag;
}

export function bondOf({ tag }: Application, session: bigint): KeyBond {
  return { owner: `${tag}.${session}`, ends: new Date(Date.now() + leaseMs) };
}

/** Destroys an application's session keys on a token, or only those of `session`. Never rejects. */
export async function endSessionKeys(
  client: HsmClient,
  application: Application,
  token: string,
  session?: bigint,
): Promise<void> {
  const owner = session === undefined ? undefined : `${application.tag}.${session}`;
  const ending = (await ownKeys(client, application, token))
    .filter((key) => owner === undefined || key.owner === owner)
    .map(async ({ keyId, owner: own = "" }) => {
      try {
        if (!(await client.endSessionKey(keyId, own))) return;
        application.log.info(
          { event: "session-key-destroyed", token, key: keyId },
          "session key destroyed",
        );
      } catch (error) {
        application.log.warn(
          { event: "session-key-stays", key: keyId, reason: describeError(error) },
          "cannot destroy a session key; it will be destroyed when its lease expires",
        );
      }
    });
  await Promise.all(ending);
}

/** Destroys the session keys of a disconnected application, unless it reconnects in time. */
export async function endAfterProgram(
  client: HsmClient,
  application: Application,
  isOver: () => boolean,
): Promise<void> {
  const all = await Promise.all(client.tokens.map((token) => ownKeys(client, application, token)));
  if (all.flat().length === 0) return;
  await delay(regainMs, undefined, { ref: false });
  if (application.sockets > 0 || isOver()) return;
  await Promise.all(client.tokens.map((token) => endSessionKeys(client, application, token)));
}

/** Renews each lease of the application that is at least half over. Never rejects. */
export async function extendSessionKeys(
  client: HsmClient,
  application: Application,
): Promise<void> {
  for (const token of application.logins) {
    for (const { keyId, owner = "", ends = "" } of await ownKeys(client, application, token)) {
      if (Date.parse(ends) - Date.now() > leaseMs / 2) continue;
      const bond = { owner, ends: new Date(Date.now() + leaseMs) };
      await client.extendKey(keyId, bond).catch((error: unknown) => {
        application.log.warn(
          { event: "lease-not-extended", key: keyId, reason: describeError(error) },
          "cannot extend the lease of a session key",
        );
      });
    }
  }
}

async function ownKeys(
  client: HsmClient,
  { tag }: Application,
  token: string,
): Promise<readonly KeyInfo[]> {
  const keys = await client.keys(token).catch(() => []);
  return keys.filter((key) => isOwnedBy(key, tag));
}
