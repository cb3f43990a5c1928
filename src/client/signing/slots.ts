/**
 * @module Where a session's requests are on their stream, and the answers on theirs. A server has memory for each subject
 * that there ever was, so a seat is taken again when nobody looks for an answer on it any more: there are as many as
 * requests at one time, and some whose shares are looked for.
 */

/** Where more seem to be taken, requests have subjects of their own again. */
const mostSeats = 1000;

export class Seats {
  readonly #free: number[] = [];
  #count = 0;

  /** Undefined when too many are taken. */
  take(): Seat | undefined {
    const number = this.#free.pop() ?? (this.#count < mostSeats ? this.#count++ : undefined);
    return number === undefined ? undefined : new Seat(number, () => this.#free.push(number));
  }
}

/** Taken until all have left who hold it: at first who took it. Who never leaves it costs a subject, and nothing else. */
export class Seat {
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
