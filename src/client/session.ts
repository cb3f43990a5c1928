/**
 * @module A session: one application's connection to one token. It checks each call, enforces its deadline,
 * and puts it into the queue for its key's nodes. The queue passes batches of calls to `signRequest`.
 */
import { randomBytes } from "node:crypto";
import { setMaxListeners } from "node:events";
import { setTimeout as delay } from "node:timers/promises";
import { HsmError } from "../base/errors.js";
import { toBase64url } from "../base/util/encoding.js";
import { blind, hashLengths, rsaKeyOf, type ThresholdKey } from "../scheme/index.js";
import type { KeyRecord } from "../keys/key-record.js";
import { needsPreimage, testOf } from "../keys/policy.js";
import { connectedForMs, isConnected } from "../streams/connection/connection.js";
import { maxSaltBytes } from "../streams/wire/fields.js";
import type { CallOptions, DecryptInput, SignInput, SigningSession } from "./api.js";
import type { Bus } from "./bus.js";
import { atMost } from "./deadline.js";
import { requirePadding, unpad } from "./padding.js";
import { requireAllowed, type Task } from "./signing/allowed-input.js";
import { Call, type CallContext } from "./signing/call.js";
import type { Limits } from "./signing/lane.js";
import { Outage } from "./signing/outage.js";
import { nameQueue, SigningQueue, type Sender } from "./signing/queue.js";
import { SessionRecord } from "./signing/session-record.js";
import { signRequest, type SignContext } from "./signing/sign.js";
import type { Outcome, Work } from "./signing/work.js";

const closeMs = 2000;
/** After a reconnect, every live node's heartbeat arrives within this time. */
const heartbeatGraceMs = 3000;
const retryMs = 250;

type TaskFor = (key: ThresholdKey, record: KeyRecord) => Task;

/** What a session needs of its client. */
export interface SessionContext extends Limits {
  readonly bus: Bus;
  readonly timeoutMs: number;
  /** Called for each request of an application. */
  readonly onSigning?: () => void;
  readonly onUse?: (record: KeyRecord) => void;
  readonly onClosed?: () => void;
}

export class Session implements SigningSession {
  readonly id: string = toBase64url(randomBytes(16));
  readonly token: string;
  readonly #context: SessionContext;
  readonly #signing: SignContext;
  readonly #sender: Sender;
  readonly #calls: CallContext;
  readonly #ending = new AbortController();
  readonly #stopListening: () => void;
  #closing: Promise<void> | undefined;
  #deadlineError: HsmError | undefined;

  constructor(context: SessionContext, token: string, application: string) {
    this.#context = context;
    this.token = token;
    const { bus, onSigning } = context;
    const { signal } = this.#ending;
    // Every run in progress listens to this signal.
    setMaxListeners(0, signal);
    const auditTrail = new SessionRecord(bus, this.id, token, application);
    this.#signing = { bus, session: this.id, auditTrail, signal, running: new Set() };
    this.#sender = {
      sign: (works) => {
        onSigning?.();
        return signRequest(this.#signing, works);
      },
      openedBy: (deadlineMs) => auditTrail.openedBy(deadlineMs),
      outage: new Outage(),
    };
    this.#calls = {
      measures: bus.calls,
      open: new Set(),
      late: (timeoutMs) => this.#timeoutError(timeoutMs),
    };
    this.#stopListening = bus.collector.listen(this.id);
  }

  sign(input: SignInput, options: CallOptions = {}): Promise<Uint8Array> {
    return this.#call(input.keyId, options, (_, record) => ({
      input,
      salt: saltFor(input),
      // The audit log keeps a preimage, so it is sent only if the nodes must check it.
      preimage: needsPreimage(record) ? input.preimage : undefined,
    }));
  }

  decrypt(input: DecryptInput, options: CallOptions = {}): Promise<Uint8Array> {
    return this.#call(input.keyId, options, (key) => {
      const identity = this.#context.bus.identity.require();
      const group = rsaKeyOf(key);
      requirePadding(group, input);
      const { ciphertext: data, unblind } = blind(group, input.ciphertext, randomBytes);
      const finish = (power: Uint8Array): Uint8Array => unpad(unblind(power), input, identity);
      return { input: { encoding: "decrypt", data }, finish };
    });
  }

  #call(keyId: string, options: CallOptions, taskFor: TaskFor): Promise<Uint8Array> {
    const { timeoutMs, signal } = options;
    const call = new Call(this.#calls, timeoutMs ?? this.#context.timeoutMs, signal);
    this.#enqueue(call, keyId, taskFor).catch((error: unknown) => call.fail(error));
    return call.result;
  }

  /**
   * Puts the call into its queue. Returns without awaiting the result, so a waiting call retains no async frame.
   */
  async #enqueue(call: Call, keyId: string, taskFor: TaskFor): Promise<void> {
    this.#requireOpen();
    const { bus, window, batch, onUse } = this.#context;
    const { identity, outbox } = bus;
    identity.require();
    if (outbox.isFull)
      throw new HsmError(
        "ERR_STREAM_FULL",
        "too many results wait for THSM_AUDIT: run thsm status",
      );
    const record = await this.#activeRecord(keyId, call.deadlineMs);
    const key = bus.keys.key(record);
    const { outage } = this.#sender;
    if (!this.#isOutage(record)) outage.over();
    outage.begin();
    const task = taskFor(key, record);
    requireAllowed(task, record);
    onUse?.(record);
    const { input, salt, preimage } = task;
    const { encoding, hash, data } = input;
    const encoded = key.encode({ ...input, ...(salt === undefined ? {} : { salt }) });
    // A raw block may well be out of range. Report that at once, instead of after the wait in the queue.
    if (encoding === "raw") key.requireSignable(encoded);
    call.finish = task.finish;
    const create = (): SigningQueue => new SigningQueue({ window, batch }, bus.health.distance);
    const queue = bus.queues.getOrInsertComputed(nameQueue(record), create);
    queue.add(
      this.#sender,
      { record, key, encoding, hash },
      { call, data, encoded, salt, preimage },
    );
  }

  /**
   * Reuses one error: under overload thousands of calls expire per second, and the stack would show only a
   * timer.
   */
  #timeoutError(timeoutMs: number): HsmError {
    const text = `no signature within ${timeoutMs} ms`;
    if (this.#deadlineError?.message !== text)
      this.#deadlineError = new HsmError("ERR_DEADLINE", text);
    return this.#deadlineError;
  }

  /** Retries while NATS is unreachable, because the key may exist although this client has not seen it yet. */
  async #activeRecord(keyId: string, deadlineMs: number): Promise<KeyRecord> {
    for (;;) {
      try {
        return await this.#context.bus.keys.activeRecord(keyId, this.token);
      } catch (error) {
        const isUnreachable = error instanceof HsmError && error.code === "ERR_BROKER_UNREACHABLE";
        if (!isUnreachable || Date.now() + retryMs >= deadlineMs || this.#closing !== undefined)
          throw error;
        await delay(retryMs);
      }
    }
  }

  /** Whether fewer than k of the key's nodes have sent a heartbeat recently. */
  #isOutage({ dealing }: KeyRecord): boolean {
    const { connection, health } = this.#context.bus;
    if (connectedForMs(connection) < heartbeatGraceMs) return false;
    const present = dealing.parties.filter((node) => !health.isGone(node));
    return present.length < dealing.threshold;
  }

  /** Makes the test signature that shows that a proposed dealing works. */
  async test(record: KeyRecord, digest: Uint8Array, deadlineMs: number): Promise<Outcome> {
    const key = this.#context.bus.keys.key(record);
    const test = testOf(record.proposal);
    const inputs = [{ data: digest, encoded: key.encode({ ...test, data: digest }) }];
    const work: Work = { kind: "test", record, key, ...test, inputs, deadlineMs };
    const outcome = await signRequest(this.#signing, [work])[0];
    await this.#sender.openedBy(deadlineMs);
    return outcome;
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  /** Ends the runs first, so that their results precede the session's closing event. */
  async #close(): Promise<void> {
    const waitMs = isConnected(this.#context.bus.connection) ? closeMs : 0;
    const { auditTrail, running } = this.#signing;
    const { open } = this.#calls;
    await atMost(waitMs, [...Array.from(open, (call) => call.result), ...running]);
    this.#ending.abort();
    const closed = new HsmError("ERR_ABORTED", "the session was closed");
    for (const call of open) call.fail(closed);
    await atMost(waitMs, running);
    this.#stopListening();
    await auditTrail.close(waitMs);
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
  if (!Number.isInteger(length) || length < 0 || length > maxSaltBytes) {
    throw new HsmError("ERR_INVALID_ARGUMENT", `expected 0…${maxSaltBytes} bytes of salt`);
  }
  return randomBytes(length);
}
