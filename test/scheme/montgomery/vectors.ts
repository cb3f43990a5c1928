/** @module Powers for `base/addon/montgomery.c` to compute, the same in every run, and what `bigint` says they are. */
import { modPow } from "bigint-mod-arith";
import { bytesToNumber, numberToBytes } from "../../../src/scheme/math/bytes.js";
import { fixedRandom } from "../../support/keys.js";

export interface Task {
  /** Of modulus and base, in bytes. */
  readonly length: number;
  readonly modulus: bigint;
  readonly base: bigint;
  readonly exponent: Uint8Array;
}

export const longest = 519;
/** The longest modulus that each piece of code serves: 3, 5, 8 and 10 vectors. */
export const fullLengths: readonly number[] = [155, 259, 415, longest];

/** R is the first power of 2^52 that is 4·256^length at least. */
export function bitsFor(length: number): number {
  return 52 * Math.ceil((8 * length + 2) / 52);
}

export function argumentsOf(task: Task): [Uint8Array, Uint8Array, Uint8Array, Uint8Array] {
  const { length, modulus, base, exponent } = task;
  const rSquared = (1n << BigInt(2 * bitsFor(length))) % modulus;
  const bytes = (value: bigint): Uint8Array => numberToBytes(value, length);
  return [bytes(modulus), bytes(rSquared), exponent, bytes(base)];
}

/** As `tasks.h` reads them. */
export function inputOf(tasks: readonly Task[]): Buffer {
  const numbers = tasks.flatMap(argumentsOf);
  return Buffer.concat(numbers.flatMap((bytes) => [numberToBytes(BigInt(bytes.length), 2), bytes]));
}

export function powerOf({ modulus, base, exponent }: Task): bigint {
  return modPow(base, bytesToNumber(exponent), modulus);
}

function allOnes(length: number): bigint {
  return 256n ** BigInt(length) - 1n;
}

export function randomTask(length: number, exponentLength: number): Task {
  const random = fixedRandom(`montgomery/${length}/${exponentLength}`);
  const modulus = bytesToNumber(random(length)) | (1n << BigInt(8 * length - 1)) | 1n;
  const base = bytesToNumber(random(length)) % modulus;
  return { length, modulus, base, exponent: random(exponentLength) };
}

/** One modulus, and secrets as different as can be: random ones, and a single bit each, which makes carries ripple. */
export function unlikeTasks(length: number, exponentLength: number): [Task, Task] {
  const task = randomTask(length, exponentLength);
  const base = 1n << BigInt(8 * length - 2);
  return [task, { ...task, base, exponent: numberToBytes(1n, exponentLength) }];
}

function upTo(last: number): number[] {
  return Array.from({ length: last }, (_, i) => i + 1);
}

/**
 * Random digits never ripple: that takes a lane of all ones, once in 2^52. But a result with digits of 0 is such lanes and a
 * carry that runs through them, and one with digits of all ones is such lanes that must stay. The exponent 1 picks the result.
 */
function ripples(length: number): Task[] {
  const task = { ...randomTask(length, 1), exponent: Uint8Array.of(1) };
  const digits = Math.floor((8 * length - 1) / 52);
  const borders = upTo(digits).filter((digit) => digit % 8 <= 1 || digit === digits);
  return borders.flatMap((digit) => {
    const bit = 1n << BigInt(52 * digit);
    return [bit, bit - 1n, task.base - (task.base % bit)].map((base) => ({ ...task, base }));
  });
}

function extremes(length: number): Task[] {
  const task = { ...randomTask(length, 1), exponent: Uint8Array.of(0x1b) };
  const most = allOnes(length);
  return [most, (most >> 1n) + 2n, ((most >> 8n) + 1n) | 1n, 3n, 1n].flatMap((modulus) =>
    [0n, 1n, modulus - 1n, modulus, most].map((base) => ({ ...task, modulus, base })),
  );
}

/** Nothing is ever subtracted, so that 0 may come as N. */
function zeros(length: number): Task[] {
  const root = randomTask(Math.floor(length / 2), 1).modulus;
  return [1, 2, 3, 255].map((exponent) => ({
    length,
    modulus: root * root,
    base: 2n * root,
    exponent: Uint8Array.of(exponent),
  }));
}

function exponents(length: number): Task[] {
  const task = randomTask(20, length);
  const zero = new Uint8Array(length);
  const others = [zero, zero.map(() => 255), zero.with(0, 128), zero.with(length - 1, 1)];
  return [task, ...others.map((exponent) => ({ ...task, exponent }))];
}

export const vectors: Readonly<Record<string, () => Task[]>> = {
  "a modulus of each length": () => upTo(longest).map((length) => randomTask(length, 1)),
  "carries that ripple, also from vector to vector": () => fullLengths.flatMap(ripples),
  // 13 bytes are two digits exactly: there R has to be a digit longer than N.
  "the largest and smallest moduli, with bases from 0 to beyond them": () =>
    [1, 6, 13, 156, 256, longest].flatMap(extremes),
  "powers that are 0 modulo a square": () => [2, 13, ...fullLengths].flatMap(zeros),
  "exponents that end anywhere in a window, narrow or wide": () => upTo(14).flatMap(exponents),
  "wide windows at each size, and an exponent longer than the modulus": () => [
    ...fullLengths.map((length) => randomTask(length, 9)),
    randomTask(64, 130),
  ],
};
