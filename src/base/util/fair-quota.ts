/**
 * @module Shares a capacity among owners without fixed allotments: each may use as much as then remains free
 * (the "dynamic threshold" of Choudhury and Hahne, 1998). A single owner gets half, and a newcomer still finds
 * capacity however many others are at their limits.
 */
export class FairQuota {
  readonly #size: number;
  readonly #taken = new Map<string, number>();
  #total = 0;

  constructor(size: number) {
    this.#size = size;
  }

  get total(): number {
    return this.#total;
  }

  /** Takes the whole amount, or returns false if that would exceed the owner's quota. */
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
