/**
 * @module Calls between two processes, in both directions. A function in a call's input stays in the caller's process,
 * and the other side can invoke it only until that call has ended.
 */
import { reasonOf } from "../../base/errors.js";

export interface Message {
  readonly id: number;
  /** Present in a call. `target` is the number of a function that the receiver has passed, or 0. */
  readonly target?: number;
  readonly value?: unknown;
  readonly isError?: boolean;
}

type Target = (...values: unknown[]) => unknown;

export class Peer {
  readonly #send: (message: Message) => void;
  readonly #targets = new Map<number, Target>();
  readonly #pending = new Map<number, PromiseWithResolvers<unknown>>();
  #lastId = 0;

  /** Without `serve`, the other side can invoke only the functions that it is given. */
  constructor(send: (message: Message) => void, serve?: (request: never) => Promise<unknown>) {
    this.#send = send;
    if (serve === undefined) return;
    this.#targets.set(0, (request) => Reflect.apply(serve, undefined, [this.#link(request)]));
  }

  get isIdle(): boolean {
    return this.#pending.size === 0;
  }

  async call<Answer>(request: object): Promise<Answer> {
    const passed: number[] = [];
    const plain = replaceParts(request, (part) => {
      if (typeof part !== "function") return undefined;
      passed.push(++this.#lastId);
      this.#targets.set(this.#lastId, (...values) => Reflect.apply(part, undefined, values));
      return { remoteFunction: this.#lastId };
    });
    try {
      // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- Both sides run this package's code.
      return (await this.#invoke(0, [plain])) as Answer;
    } finally {
      for (const id of passed) this.#targets.delete(id);
    }
  }

  receive({ id, target, value, isError }: Message): void {
    if (target === undefined) {
      this.#pending.get(id)?.[isError === true ? "reject" : "resolve"](value);
      this.#pending.delete(id);
      return;
    }
    Promise.try(() => this.#targets.get(target)?.(...(Array.isArray(value) ? value : []))).then(
      (result) => this.#send({ id, value: result }),
      (error: unknown) => this.#send({ id, value: new Error(reasonOf(error)), isError: true }),
    );
  }

  /** Fails the calls in progress. */
  end(error: unknown): void {
    for (const { reject } of this.#pending.values()) reject(error);
    this.#pending.clear();
  }

  #invoke(target: number, values: unknown[]): Promise<unknown> {
    const answer = Promise.withResolvers();
    this.#pending.set(++this.#lastId, answer);
    this.#send({ id: this.#lastId, target, value: values });
    return answer.promise;
  }

  #link(request: unknown): unknown {
    return replaceParts(request, (part) => {
      if (!(part instanceof Object && "remoteFunction" in part)) return undefined;
      return (...values: unknown[]) => this.#invoke(Number(part.remoteFunction), values);
    });
  }
}

/** Copies arrays and plain objects, with each part for which `replace` returns a value replaced. */
function replaceParts(value: unknown, replace: (part: unknown) => unknown): unknown {
  const replaced = replace(value);
  if (replaced !== undefined) return replaced;
  if (Array.isArray(value)) return value.map((part) => replaceParts(part, replace));
  if (!(value instanceof Object) || value.constructor !== Object) return value;
  return Object.fromEntries(
    Object.entries(value).map(([name, part]) => [name, replaceParts(part, replace)]),
  );
}
