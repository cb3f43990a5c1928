/** @module Asks the clients for backup files, and waits for their answers. */
import { randomInt } from "node:crypto";
import type { NatsConnection } from "nats";
import { backupHash } from "../../keys/custodians/backup.js";
import { HsmError } from "../../base/errors.js";
import type { IdentityKey } from "../../identity/identity-key.js";
import { copySubject, mostWanted, publishWant } from "../../streams/channels/backup-relay.js";

export interface Asker {
  readonly auditor: string;
  readonly key: IdentityKey;
  readonly connection: NatsConnection;
}

/** Nobody reports that it lacks a file, so the wait ends after this time without a wanted one. */
const quietMs = 3000;
const longestMs = 25_000;
/** More than an honest client sends in that time. It bounds the files that await the disk. */
const mostBytesPerClient = 32 << 20;

/**
 * Passes each file that arrives to `take`, one at a time. `hashes` start with the most urgent.
 * @throws HsmError `ERR_REFUSED_BY_POLICY`, and the first error of `take`, which does not stop the other files
 */
export async function fetchBackups(
  { auditor, key, connection }: Asker,
  hashes: readonly string[],
  take: (hash: string, bytes: Uint8Array) => Promise<void>,
): Promise<void> {
  if (hashes.length === 0) return;
  const awaited = new Set(selectionOf(hashes));
  const received = new Map<string, number>();
  const failures: Error[] = [];
  let taking = Promise.resolve();
  await new Promise<void>((resolve) => {
    const end = (): void => {
      for (const timer of [quiet, limit]) clearTimeout(timer);
      subscription.unsubscribe();
      resolve();
    };
    const subscription = connection.subscribe(copySubject(auditor, "*"), {
      callback(cause, message) {
        if (cause !== null) {
          const text = `NATS does not let ${auditor} receive backups yet: check that each thsm-agent has the newest roster`;
          failures.push(new HsmError("ERR_REFUSED_BY_POLICY", text, { cause }));
          return end();
        }
        const bytes = (received.get(message.subject) ?? 0) + message.data.length;
        if (bytes > mostBytesPerClient) return;
        const hash = backupHash(message.data);
        if (!awaited.delete(hash)) return;
        received.set(message.subject, bytes);
        const file = Uint8Array.from(message.data);
        taking = taking
          .then(() => take(hash, file))
          .catch((error: Error) => void failures.push(error));
        if (awaited.size === 0) end();
        else quiet.refresh();
      },
    });
    const [quiet, limit] = [setTimeout(end, quietMs), setTimeout(end, longestMs)];
    publishWant(connection, auditor, key, [...awaited]);
  });
  await taking;
  const [failure] = failures;
  if (failure !== undefined) throw failure;
}

/** Half of a list that is too long comes from a random place, so that files that nobody has cannot displace the others. */
export function selectionOf(hashes: readonly string[]): readonly string[] {
  if (hashes.length <= mostWanted) return hashes;
  const half = mostWanted / 2;
  const rest = hashes.slice(half);
  const start = randomInt(rest.length);
  return [
    ...hashes.slice(0, half),
    ...[...rest.slice(start), ...rest.slice(0, start)].slice(0, half),
  ];
}
