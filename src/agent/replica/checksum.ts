/**
 * @module HighwayHash-64, the checksum of a record in the files of nats-server. Its key is public, so it detects only
 * accidents. Like all supported platforms, this code is little-endian.
 *
 * Do not shift a lane to the right: the optimising compiler of Node.js 24.24 can abort the process. Read `halves` instead.
 */
const seeds = BigUint64Array.of(
  0xdbe6d5d5fe4cce2fn,
  0xa4093822299f31d0n,
  0x13198a2e03707344n,
  0x243f6a8885a308d3n,
  0x3bd39e10cb0ef593n,
  0xc0acf169b5f18a8cn,
  0xbe5466cf34e90c6cn,
  0x452821e638d01377n,
);
const zipper = [3, 12, 2, 5, 14, 1, 15, 0, 11, 4, 10, 13, 9, 6, 8, 7];
const shuffle = Uint8Array.from([...zipper, ...zipper.map((at) => at + 16)]);
/** Five vectors of four lanes. The last one holds the input. */
const [v0, v1, mul0, mul1, packet] = [0, 4, 8, 12, 16];
const lanes = new BigUint64Array(20);
const halves = new Uint32Array(lanes.buffer);
const bytes = new Uint8Array(lanes.buffer);
const input = bytes.subarray(8 * packet);

export function checksumOf(key: Buffer, data: Uint8Array): bigint {
  lanes.set(seeds, mul0);
  for (let i = 0; i < 4; i++) {
    lanes[packet + i] = key.readBigUInt64LE(8 * i);
    lanes[v0 + i] = lane(mul0 + i) ^ lane(packet + i);
    lanes[v1 + i] = lane(mul1 + i) ^ swapped(packet + i);
  }
  let at = 0;
  for (; at + 32 <= data.length; at += 32) {
    for (let i = 0; i < 32; i++) input[i] = data[at + i] ?? 0;
    mix();
  }
  if (at < data.length) mixRemainder(data.subarray(at));
  for (let round = 0; round < 4; round++) {
    for (let i = 0; i < 4; i++) lanes[packet + i] = swapped(v0 + (i ^ 2));
    mix();
  }
  return BigInt.asUintN(64, lane(v0) + lane(v1) + lane(mul0) + lane(mul1));
}

function mixRemainder(rest: Uint8Array): void {
  const { length } = rest;
  for (let i = 0; i < 4; i++) lanes[v0 + i] = lane(v0 + i) + BigInt(length) * 0x100000001n;
  for (let i = 2 * v1; i < 2 * mul0; i++) {
    const half = halves[i] ?? 0;
    halves[i] = (half << length) | (half >>> (32 - length));
  }
  const odd = rest.subarray(length & ~3);
  input.fill(0).set(rest.subarray(0, length & ~3));
  if (length >= 16) input.set(rest.subarray(-4), 28);
  else input.set([odd[0] ?? 0, odd[odd.length >> 1] ?? 0, odd.at(-1) ?? 0], 16);
  mix();
}

function mix(): void {
  for (let i = 0; i < 4; i++) {
    lanes[v1 + i] = BigInt.asUintN(64, lane(v1 + i) + lane(packet + i) + lane(mul0 + i));
    multiply(mul0 + i, v1 + i, v0 + i);
    lanes[v0 + i] = BigInt.asUintN(64, lane(v0 + i) + lane(mul1 + i));
    multiply(mul1 + i, v0 + i, v1 + i);
  }
  addShuffled(v0, v1);
  addShuffled(v1, v0);
}

function multiply(to: number, low: number, high: number): void {
  lanes[to] = BigInt.asUintN(64, lane(to) ^ (BigInt.asUintN(32, lane(low)) * upperHalf(high)));
}

function addShuffled(to: number, from: number): void {
  for (let i = 0; i < 32; i++) input[i] = bytes[8 * from + (shuffle[i] ?? 0)] ?? 0;
  for (let i = 0; i < 4; i++) lanes[to + i] = BigInt.asUintN(64, lane(to + i) + lane(packet + i));
}

function lane(at: number): bigint {
  return lanes[at] ?? 0n;
}

function upperHalf(at: number): bigint {
  return BigInt(halves[2 * at + 1] ?? 0);
}

function swapped(at: number): bigint {
  return BigInt.asUintN(64, (lane(at) << 32n) | upperHalf(at));
}
