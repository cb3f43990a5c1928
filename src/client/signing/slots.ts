/**
 * @module Reusable subject slots for a session's requests and their answers. A NATS server uses memory for
 * every subject, so a slot is reused once no answer on it is awaited or being checked.
 */

/** Beyond this many slots, each request gets a subject of its own. */
const maxSlots = 1000;

export class Slots {
  readonly #free: number[] = [];
  #count = 0;

  /** Undefined when too many are taken. */
  take(): Slot | undefined {
    const number = this.#free.pop() ?? (this.#count < maxSlots ? this.#count++ : undefined);
    return number === undefined ? undefined : new Slot(number, () => this.#free.push(number));
  }
}

/** A reference-counted slot, initially held by its taker. A leaked slot costs only one subject. */
export class Slot {
  readonly number: number;
  readonly #free: () => void;
  #holders = 1;

  constructor(number: number, free: () => void) {
    this.number = number;
    this.#free = free;
  }

  hold(): void {
    this.#holders += 1;
  }

  leave(): void {
    this.#holders -= 1;
    if (this.#holders === 0) this.#free();
  }
}
