/** @module A client's process: the product's key records, decisions and sweepers on a simulated link. */
import type { Bus } from "../../src/client/bus.js";
import { ExpiringKeys } from "../../src/client/keys/expiring-keys.js";
import { KeyRecords } from "../../src/client/keys/key-records.js";
import { OverdueKeys } from "../../src/client/changes/overdue-keys.js";
import type { Cluster } from "../../src/identity/cluster.js";
import type { KeyRecord } from "../../src/keys/key-record.js";
import type { SignedMessage } from "../../src/streams/wire/envelope.js";
import { Link } from "./link.js";
import { identityOf, keyEvent } from "./members.js";
import type { Surroundings } from "./surroundings.js";

export class SimulatedClient {
  readonly name: string;
  readonly link: Link;
  readonly keys: KeyRecords;
  readonly bus: Bus;
  /** How many commands are running in this process. */
  commands = 0;
  readonly #world: Surroundings;
  readonly #sweepers: readonly { close(): void }[];

  constructor(world: Surroundings, name: string, cluster: Cluster) {
    const [link, log] = [new Link(world.broker, name), world.logOf(name)];
    this.#world = world;
    this.name = name;
    this.link = link;
    this.keys = new KeyRecords(cluster, link.connection, link.reader, log);
    this.bus = {
      client: name,
      cluster,
      log,
      keys: this.keys,
      identity: { isOpen: true, require: () => identityOf(name) },
      publisher: { publish: (message: SignedMessage) => this.#publish(message) },
      health: { isPast: (time: string) => Date.parse(time) <= world.clock.nowMs },
    } as unknown as Bus;
    this.#sweepers = [new ExpiringKeys(this.bus), new OverdueKeys(this.bus, () => false)];
  }

  stop(): void {
    for (const one of [this.link, this.keys, ...this.#sweepers]) one.close();
  }

  /** Publishes an event, and resolves with its hash. */
  async say(key: string, fields: object): Promise<string> {
    const message = keyEvent(this.name, key, { ...fields, client: this.name });
    await this.#publish(message);
    return message.hash;
  }

  /** Resolves with the first result of `test` that is neither undefined nor false. */
  async until<T>(
    key: string,
    signal: AbortSignal,
    test: (record: KeyRecord) => T | false | undefined,
  ): Promise<T> {
    return await this.keys.until(key, (record) => (record && test(record)) || undefined, signal);
  }

  #publish(message: SignedMessage): Promise<void> {
    if (this.link.isConnected) this.#world.onSigned(message);
    return this.link.publish(message);
  }
}
