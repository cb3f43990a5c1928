/**
 * @module Session keys (CKA_TOKEN = FALSE), which the daemon destroys when their session, login or application
 * ends. Each key's record has an owner and a lease, so it survives a daemon restart and expires without a
 * daemon.
 */
import { createHash } from "node:crypto";
import type { HsmClient, KeyBond, KeyInfo } from "../client/index.js";
import { describeError } from "../base/errors.js";
import type { Logger } from "../base/log.js";
import { pauseInBackground } from "../base/util/waiting.js";
import type { ObjectDirectory } from "./object-directory.js";

/** The part of an `Application` that its session keys depend on. */
interface SessionKeyOwner {
  readonly tag: string;
  readonly log: Logger;
  readonly logins: ReadonlySet<string>;
  readonly sockets: number;
  readonly directory: ObjectDirectory;
}

/** A session key expires at most this long after its daemon stops, unless another daemon takes over. */
const leaseMs = 6 * 3_600_000;
/** How long a disconnected application has to reconnect. */
const reconnectMs = 2000;

/** Identifies an application in key records, without revealing its secret id. */
export function applicationTag(application: string, uid: number): string {
  const text = `thsm/v1 program\0${uid}\0${application}`;
  return createHash("sha256").update(text).digest("hex").slice(0, 32);
}

export function leaseOf({ tag }: SessionKeyOwner, session: bigint): KeyBond {
  return { owner: `${tag}.${session}`, ends: new Date(Date.now() + leaseMs) };
}

/** Destroys an application's session keys on a token, or only those of `session`. Never rejects. */
export async function endSessionKeys(
  client: HsmClient,
  application: SessionKeyOwner,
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
export async function endSessionKeysAfterDisconnect(
  client: HsmClient,
  application: SessionKeyOwner,
  isStopping: () => boolean,
): Promise<void> {
  const all = await Promise.all(client.tokens.map((token) => ownKeys(client, application, token)));
  if (all.flat().length === 0) return;
  await pauseInBackground(reconnectMs);
  if (application.sockets > 0 || isStopping()) return;
  await Promise.all(client.tokens.map((token) => endSessionKeys(client, application, token)));
}

/** Renews each lease of the application that is at least half over. Never rejects. */
export async function extendSessionKeys(
  client: HsmClient,
  application: SessionKeyOwner,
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
  application: SessionKeyOwner,
  token: string,
): Promise<readonly KeyInfo[]> {
  const context = { client, application, options: {} };
  return await application.directory
    .keys(context, token, ["owner", application.tag])
    .catch(() => []);
}
