/**
 * @module Room that owners share without an allotment: each may have as much as is left free when it has it (the
 * "dynamic threshold" of Choudhury and Hahne, 1998). One alone gets half, and however many want more than there is,
 * the next one still finds room.
 */
export class FairRoom {
  readonly #size: number;
  readonly #taken = new Map<string, number>();
  #total = 0;

  constructor(size: number) {
    this.#size = size;
  }

  get total(): number {
    return this.#total;
  }

  /** Takes the amount, or nothing: false when it is more than the owner's part. */
  take(owner: string, amount: number): boolean {
    const own = this.#taken.get(owner) ?? 0;
    if (own + amount > this.#size - this.#total) return false;
    this.#set(owner, own + amount);
    this.#total += amount;
    return true;
  }

  give(owner: string, amount: number): void {
    this.#set(owner, (this.#taken.get(owner) ?? 0) - amount);
    this.#total -= amount;
  }

  #set(owner: string, amount: number): void {
    if (amount > 0) this.#taken.set(owner, amount);
    else this.#taken.delete(owner);
  }
}
