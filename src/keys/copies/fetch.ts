/** @module Asks the other keepers for backup files, and waits for their answers. */
import { randomInt } from "node:crypto";
import type { Msg } from "nats";
import { HsmError } from "../../base/errors.js";
import { waitAtMost } from "../../base/util/waiting.js";
import type { IdentityKey } from "../../identity/identity-key.js";
import {
  copySubject,
  mostWanted,
  partnersOf,
  publishWant,
} from "../../streams/channels/backup-relay.js";
import { backupHash } from "../custodians/backup.js";
import type { Shelf } from "./serve.js";

/** Nobody reports that it lacks a file, so the wait ends after this time without a wanted one. */
const quietMs = 3000;
const longestMs = 25_000;
/** More than an honest keeper sends in that time. It bounds the files that await the disk. */
const mostBytesPerKeeper = 32 << 20;

/**
 * Passes each file that arrives to `take`, one at a time.
 * @throws HsmError `ERR_REFUSED_BY_POLICY`, and the first error of `take`, which does not stop the other files
 */
export async function fetchBackups(
  { self, connection }: Shelf,
  key: IdentityKey,
  hashes: readonly string[],
  take: (hash: string, bytes: Uint8Array) => Promise<void>,
): Promise<void> {
  const awaited = new Set(selectionOf(hashes));
  const received = new Map<string, number>();
  const failures: Error[] = [];
  let taking = Promise.resolve();
  const { promise: ended, resolve: end } = Promise.withResolvers<void>();
  let quiet: NodeJS.Timeout | undefined;
  const callback = (cause: Error | null, message: Msg): void => {
    if (cause !== null) {
      const text = `NATS does not let ${self.name} receive backups yet: check that each thsm-agent has this release and the newest roster`;
      failures.push(new HsmError("ERR_REFUSED_BY_POLICY", text, { cause }));
      return end();
    }
    const bytes = (received.get(message.subject) ?? 0) + message.data.length;
    if (bytes > mostBytesPerKeeper) return;
    const hash = backupHash(message.data);
    if (!awaited.delete(hash)) return;
    received.set(message.subject, bytes);
    const file = Uint8Array.from(message.data);
    taking = taking.then(() => take(hash, file)).catch((error: Error) => void failures.push(error));
    if (awaited.size === 0) end();
    else quiet?.refresh();
  };
  const subscriptions = partnersOf(self).map((sender) =>
    connection.subscribe(copySubject(self.name, sender), { callback }),
  );
  try {
    // A denial arrives before the answer to the flush, and the list would be denied too.
    await waitAtMost(quietMs, connection.flush());
    if (failures.length === 0) publishWant(connection, self, key, [...awaited]);
    quiet = setTimeout(end, quietMs).unref();
    if (awaited.size > 0) await waitAtMost(longestMs, ended);
  } finally {
    clearTimeout(quiet);
    for (const one of subscriptions) if (!one.isClosed()) one.unsubscribe();
  }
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
