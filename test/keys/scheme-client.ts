/** @module A client of the harness' cluster that deals keys of any scheme by itself: no dealing process knows them yet. */
import { randomBytes } from "node:crypto";
import type { KeyPolicy } from "../../src/client/api.js";
import { openBus, type Bus } from "../../src/client/bus.js";
import { readClientConfig } from "../../src/client/config.js";
import { IdentityLock } from "../../src/client/identity-lock.js";
import { dealAndActivate, type KeygenContext } from "../../src/client/keygen/deal-new-key.js";
import { maxInputsOfNew } from "../../src/client/keygen/key-proposal.js";
import { Session } from "../../src/client/session.js";
import type { KeyRecord } from "../../src/keys/key-record.js";
import { silentLogger } from "../../src/base/log.js";
import type { Dealt, Scheme } from "../../src/scheme/index.js";
import { signMessage } from "../../src/streams/wire/envelope.js";
import { Publisher } from "../../src/streams/access/publish.js";
import { StreamReader } from "../../src/streams/access/read.js";
import { encryptShare } from "../../src/streams/wire/sealing.js";
import { formatSubject, streamNames } from "../../src/streams/wire/subjects.js";
import type { Harness } from "../node/harness.js";
import { noBackup } from "../support/no-backup.js";
import { keyAlgorithms } from "../../src/scheme/types.js";

const { signal: never } = new AbortController();
const dealtToThree = { threshold: 2, minimum: 3 };

export class SchemeClient {
  readonly bus: Bus;
  readonly #harness: Harness;
  readonly #scheme: Scheme;

  private constructor(harness: Harness, scheme: Scheme, bus: Bus) {
    this.#harness = harness;
    this.#scheme = scheme;
    this.bus = bus;
  }

  static async open(harness: Harness, scheme: Scheme): Promise<SchemeClient> {
    const config = await readClientConfig(await harness.clientConfig("alice"));
    const identity = await IdentityLock.of(config);
    const bus = await openBus(config, harness.cluster, identity, silentLogger, never);
    await bus.keys.catchUp();
    return new SchemeClient(harness, scheme, bus);
  }

  readonly openSession = (): Session => {
    const limits = { window: 4, batch: 16, timeoutMs: 60_000 };
    return new Session({ bus: this.bus, ...limits }, "zones", "test");
  };

  /** A key, tested and active, of which 2 of 3 nodes sign where nothing else is said. */
  async makeKey(
    encodings: readonly string[],
    hashes: readonly string[],
    { threshold, minimum }: Pick<KeygenContext, "threshold" | "minimum"> = dealtToThree,
    dealer: KeygenContext["dealer"] = this.#dealer(),
    more: Partial<KeyPolicy> = {},
  ): Promise<KeyRecord> {
    const terms = { client: "alice", threshold, minimum, enrollmentMs: 60_000 };
    const policy = { encodings, hashes, ...more } as object;
    const algorithm = keyAlgorithms.find((one) => one === this.#scheme.algorithm) ?? "rsa";
    return await dealAndActivate(
      {
        ...terms,
        maxInputs: maxInputsOfNew(this.#harness.cluster, algorithm),
        bus: this.bus,
        cluster: this.#harness.cluster,
        dealer,
        openSession: this.openSession,
      },
      randomBytes(16).toString("hex"),
      { token: "zones", label: this.#scheme.algorithm, algorithm, policy },
      never,
    );
  }

  /** Signs all at once. */
  async sign(
    { keyId }: KeyRecord,
    how: { readonly encoding: string; readonly hash?: string },
    messages: readonly Uint8Array[],
  ): Promise<Uint8Array[]> {
    const session = this.openSession();
    try {
      const signed = messages.map(async (data) => {
        const input = { keyId, ...how, data } as Parameters<Session["sign"]>[0];
        return await session.sign(input);
      });
      return await Promise.all(signed);
    } finally {
      await session.close();
    }
  }

  /** An operator clears the node, and this client has heard of it. */
  async forgive(node: string): Promise<void> {
    const operator = "op";
    const connection = await this.#harness.connect(operator);
    const publisher = new Publisher(connection, new StreamReader(connection), operator);
    const subject = formatSubject({ kind: "clear", operator, node });
    const body = {
      version: 1,
      type: "node-cleared",
      operator,
      node,
      time: new Date().toISOString(),
    };
    const key = this.#harness.key(operator);
    await publisher.publish(signMessage(key, streamNames.audit, subject, body));
    publisher.close();
    await this.bus.book.load();
  }

  async close(): Promise<void> {
    await this.bus.close();
  }

  /** What the dealing process does with a scheme that it knows. */
  #dealer(): KeygenContext["dealer"] {
    let dealt: Dealt | undefined;
    return {
      ...noBackup,
      deal: async (parties, threshold) => {
        dealt = (await this.#scheme.prepare(0, () => undefined))(parties, threshold);
        return dealt.record;
      },
      async seal(to) {
        return await encryptShare(to, dealt?.secretOf(to.party) ?? new Uint8Array());
      },
    };
  }
}
