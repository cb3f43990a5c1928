/** @module The real custody code of node n1 on a real directory, with a stream and a monotonic clock that the test controls. */
import { join } from "node:path";
import type { NatsConnection } from "nats";
import { HsmError } from "../../src/base/errors.js";
import { silentLogger } from "../../src/base/log.js";
import { Custody } from "../../src/node/keys/custody.js";
import { IgnoredMessages } from "../../src/node/monitoring/ignored.js";
import { KeyDirectory } from "../../src/node/keys/key-directory.js";
import { KeyStore } from "../../src/node/vault/key-store.js";
import type { NodeOutbox } from "../../src/node/storage/outbox.js";
import type { StoredMessage } from "../../src/streams/wire/envelope.js";
import type { StreamName } from "../../src/streams/wire/subjects.js";
import { Vault } from "../../src/node/vault/index.js";
import { memoryCluster, storedMessage } from "./memory-cluster.js";

const { cluster, keys } = memoryCluster();
let chain = 100;

export interface RigOptions {
  /** How far the wall clock is ahead. */
  readonly laterMs?: number;
  readonly destroyDelaySeconds?: number;
  readonly isIntact?: boolean;
  /** Arrives just before a share is overwritten. */
  readonly duringErasure?: StoredMessage;
  readonly beforeStart?: (directory: KeyDirectory) => void;
}

export interface CustodyRig {
  readonly custody: Custody;
  readonly store: KeyStore;
  readonly published: Record<string, unknown>[];
  /** On the stream, but not delivered until the node reads it to its end. */
  readonly unread: StoredMessage[];
  readonly link: { isIntact: boolean; isConnected: boolean };
  hear(...messages: StoredMessage[]): Promise<void>;
  /** Advances the monotonic clock, with a tick after each step. */
  pass(ms: number, stepMs?: number): Promise<void>;
}

/** `onPublish` runs while the node waits for its journal. */
export async function startCustody(
  dataDir: string,
  messages: readonly StoredMessage[],
  {
    laterMs = 0,
    destroyDelaySeconds = 0,
    isIntact = true,
    duringErasure,
    beforeStart,
  }: RigOptions = {},
  onPublish: (type: unknown, hear: (message: StoredMessage) => void) => void = () => undefined,
): Promise<CustodyRig> {
  const log = silentLogger;
  const ignored = new IgnoredMessages(log);
  const listeners: { custody?: Custody } = {};
  const directory = new KeyDirectory({
    cluster,
    node: "n1",
    ignored,
    onChange: (entry) => listeners.custody?.consider(entry),
  });
  for (const message of messages) directory.apply(message);
  beforeStart?.(directory);
  const published: Record<string, unknown>[] = [];
  const unread: StoredMessage[] = [];
  const link = { isIntact, isConnected: true };
  const say = (stream: StreamName, subject: string, body: Record<string, unknown>): object => {
    const place = { n: chain++, prev: "0".repeat(64) };
    const message = storedMessage(keys.n1, stream, subject, { ...body, ...place });
    if (body["type"] === "node-settings") return Promise.resolve({ entry: { message } });
    published.push(body);
    onPublish(body["type"], (one) => directory.apply(one));
    directory.apply(message);
    return Promise.resolve({ entry: { message } });
  };
  let monotonicMs = 0;
  const store = await KeyStore.open(dataDir);
  const custody = await Custody.start(
    {
      node: "n1",
      cluster,
      directory,
      store,
      dataDir,
      keyLog: { sync: () => Promise.resolve(), resume: () => Promise.resolve(false) },
      outbox: { append: say } as unknown as NodeOutbox,
      ignored,
      log,
      destroyDelaySeconds,
      clockToleranceMs: 0,
      dealLifetimeMs: 120_000,
      catchUp: () => {
        if (!link.isConnected)
          return Promise.reject(new HsmError("ERR_BROKER_UNREACHABLE", "down"));
        for (const message of unread.splice(0)) directory.apply(message);
        return Promise.resolve();
      },
      requireHistory: () => Promise.resolve(),
      dealt: () => Promise.resolve(undefined),
      historyCheck: {
        get isIntact() {
          return link.isIntact;
        },
        breach: undefined,
        require: () => undefined,
      },
      key: keys.n1,
      connection: {
        publish: () => undefined,
        subscribe: () => undefined,
      } as unknown as NatsConnection,
      onSuspended: () => Promise.resolve(),
      onDead: () => Promise.resolve(duringErasure && directory.apply(duringErasure)),
      now: () => Date.now() + laterMs,
      monotonic: () => monotonicMs,
    },
    new Vault(store),
    listeners,
  );
  await custody.idle();
  return {
    custody,
    store,
    published,
    unread,
    link,
    async hear(...more) {
      for (const message of more) directory.apply(message);
      await custody.idle();
    },
    async pass(ms, stepMs = 60_000) {
      for (let left = ms; left > 0; left -= stepMs) {
        monotonicMs += Math.min(left, stepMs);
        await custody.tick();
        await custody.idle();
      }
    },
  };
}

export function sharePath(dataDir: string, key: string): string {
  return join(dataDir, "keys", `${key}.share`);
}
