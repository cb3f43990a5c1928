/**
 * @module A session: one application's connection to one token. Holds each call to its deadline, and
 * hands what is to be signed to the session's lanes.
 */
import { randomBytes } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { HsmError } from "../errors.js";
import { toBase64url } from "../identity/encoding.js";
import { blind, hashLengths, rsaKeyOf, type ThresholdKey } from "../scheme/index.js";
import type { KeyRecord } from "../keys/key-life.js";
import { testOf, zoneFault } from "../keys/policy.js";
import { connectedForMs, isConnected } from "../streams/connection.js";
import { maxInputBytes } from "../streams/fields.js";
import type { CallOptions, DecryptInput, SignInput, SigningSession } from "./api.js";
import type { Item } from "./signing/batcher.js";
import { Lanes, type LanesContext, type Wish } from "./signing/lanes.js";
import { Outage } from "./signing/outage.js";
import { requirePadding, unpad } from "./padding.js";
import { SessionRecord } from "./signing/session-record.js";
import { within } from "./within.js";
import type { Outcome } from "./signing/work.js";

const closeMs = 2000;
/** A run ends by its own deadline and says who was silent; this is for calls that wait behind it. */
const graceMs = 150;
/** A beat of every node that lives comes within this time after a lost connection is back. */
const heardMs = 3000;
const againMs = 250;
const longestSalt = 64;
type Limits = Pick<Item, "deadlineMs" | "call">;

/** What a session needs of its client. */
export interface SessionContext extends LanesContext {
  readonly client: string;
  readonly timeoutMs: number;
  readonly onClosed?: () => void;
}

export class Session implements SigningSession {
  readonly id: string = toBase64url(randomBytes(16));
  readonly token: string;
  readonly #context: SessionContext;
  readonly #record: SessionRecord;
  readonly #lanes: Lanes;
  readonly #outage = new Outage();
  readonly #stopListening: () => void;
  #closing: Promise<void> | undefined;
  #lateness: HsmError | undefined;

  constructor(context: SessionContext, token: string, application: string) {
    this.#context = context;
    this.token = token;
    this.#record = new SessionRecord(context.bus, context.client, this.id, token, application);
    this.#lanes = new Lanes(context, this.id, this.#record);
    this.#stopListening = context.bus.collector.listen(this.id);
  }

  sign(input: SignInput, options: CallOptions = {}): Promise<Uint8Array> {
    return this.#call(input.keyId, options, (record, key, limits) =>
      this.#sign(record, key, input, saltFor(input), limits),
    );
  }

  decrypt(input: DecryptInput, options: CallOptions = {}): Promise<Uint8Array> {
    return this.#call(input.keyId, options, async (record, key, limits) => {
      const identity = this.#context.bus.identity.require();
      const group = rsaKeyOf(key);
      requirePadding(group, input);
      const { ciphertext: data, unblind } = blind(group, input.ciphertext, randomBytes);
      const power = this.#sign(record, key, { encoding: "decrypt", data }, undefined, limits);
      return unpad(unblind(await power), input, identity);
    });
  }

  /** Within the caller's deadline, with an active key. */
  #call(
    keyId: string,
    options: CallOptions,
    run: (record: KeyRecord, key: ThresholdKey, limits: Limits) => Promise<Uint8Array>,
  ): Promise<Uint8Array> {
    const timeoutMs = options.timeoutMs ?? this.#context.timeoutMs;
    const deadlineMs = Date.now() + timeoutMs;
    const call = { isOver: false };
    const { bus } = this.#context;
    const work = this.#admit(keyId, deadlineMs).then((record) => {
      const key = bus.keys.key(record);
      if (!this.#isOutage(record)) this.#outage.over();
      return this.#outage.during(() => run(record, key, { deadlineMs, call }));
    });
    const done = within(work, {
      deadlineMs: deadlineMs + graceMs,
      signal: options.signal,
      late: () => this.#late(timeoutMs),
      onOver: () => (call.isOver = true),
    });
    return bus.calls.count(done);
  }

  /** One for all who are late alike: under overload they are thousands a second, and its stack would only show a timer. */
  #late(timeoutMs: number): HsmError {
    const text = `no signature within ${timeoutMs} ms`;
    if (this.#lateness?.message !== text) this.#lateness = new HsmError("ERR_DEADLINE", text);
    return this.#lateness;
  }

  /**
   * What a call needs: an open session, an unlocked client, and an active key, whose record it returns. Of a key that this client
   * does not know yet, it learns when NATS answers.
   */
  async #admit(keyId: string, deadlineMs: number): Promise<KeyRecord> {
    this.#requireOpen();
    this.#context.bus.identity.require();
    for (;;) {
      try {
        return await this.#context.bus.keys.activeRecord(keyId, this.token);
      } catch (error) {
        const isAway = error instanceof HsmError && error.code === "ERR_BROKER_UNREACHABLE";
        if (!isAway || Date.now() + againMs >= deadlineMs || this.#closing !== undefined)
          throw error;
        await delay(againMs);
      }
    }
  }

  /** Whether so few of the key's nodes were heard of lately that they are no quorum. */
  #isOutage({ dealing }: KeyRecord): boolean {
    const { connection, health } = this.#context.bus;
    if (connectedForMs(connection) < heardMs) return false;
    const present = dealing.parties.filter((node) => !health.isGone(node));
    return present.length < dealing.threshold;
  }

  /** One input's turn with others of its kind. */
  #sign(
    record: KeyRecord,
    key: ThresholdKey,
    input: Wish,
    salt: Uint8Array | undefined,
    { deadlineMs, call }: Limits,
  ): Promise<Uint8Array> {
    // Nodes refuse a request as a whole: an input that is none would take others' wishes with it.
    if (input.data.length === 0) {
      throw new HsmError("ERR_INVALID_ARGUMENT", "expected at least one byte to sign");
    }
    if (input.data.length > maxInputBytes) {
      const text = `expected at most ${maxInputBytes} bytes to sign, got ${input.data.length}`;
      throw new HsmError("ERR_INVALID_ARGUMENT", text);
    }
    const fault = zoneFault(input.data, record.proposal);
    if (fault !== undefined) throw new HsmError("ERR_REFUSED_BY_POLICY", fault);
    const encoded = key.encode({ ...input, ...(salt === undefined ? {} : { salt }) });
    // A caller's own block may well be out of range: he hears so without waiting for his turn.
    if (input.encoding === "raw") key.requireSignable(encoded);
    return new Promise((resolve, reject) => {
      const item: Item = { data: input.data, encoded, salt, deadlineMs, call, resolve, reject };
      this.#lanes.add(record, key, input, item);
    });
  }

  /** The dealer's proof that a proposed key signs. */
  async test(record: KeyRecord, digest: Uint8Array, deadlineMs: number): Promise<Outcome> {
    const key = this.#context.bus.keys.key(record);
    const { encoding, hash } = testOf(record.proposal);
    const encoded = key.encode({
      encoding,
      ...(hash === undefined ? {} : { hash }),
      data: digest,
    });
    const item = { data: digest, encoded, salt: undefined };
    const outcome = await this.#lanes.run("test", record, key, encoding, hash, [item], deadlineMs);
    await this.#record.openedBy(deadlineMs);
    return outcome;
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  /** Runs first, then their results, so that the closing is the session's last word. */
  async #close(): Promise<void> {
    const patienceMs = isConnected(this.#context.bus.connection) ? closeMs : 0;
    await this.#lanes.close(patienceMs);
    this.#stopListening();
    await this.#record.close(patienceMs);
    this.#context.onClosed?.();
  }

  #requireOpen(): void {
    if (this.#closing !== undefined)
      throw new HsmError("ERR_INVALID_ARGUMENT", "the session is closed");
  }
}

function saltFor({ encoding, hash, saltLength }: SignInput): Uint8Array | undefined {
  if (encoding !== "pss") return undefined;
  const length = saltLength ?? hashLengths[hash ?? "sha256"];
  if (!Number.isInteger(length) || length < 0 || length > longestSalt) {
    throw new HsmError("ERR_INVALID_ARGUMENT", `expected 0…${longestSalt} bytes of salt`);
  }
  return randomBytes(length);
}
