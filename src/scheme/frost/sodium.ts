/**
 * @module Ed25519 arithmetic through libsodium: for public points, and for secrets where the addon does not load. The
 * WebAssembly build is complete and portable. The native build does point operations three times as fast.
 */
import { sodiumFunction } from "../../native/libsodium.js";
import { secretBytes, withSecret } from "../../native/secrets.js";
import type { SecretArithmetic } from "../elliptic/group.js";
import { elementLength, publicPoints, type Points } from "./edwards.js";
import { nativeEdwards } from "./native.js";
import { referenceRounds, type FrostRounds } from "./rounds.js";

export interface Curve extends Points, SecretArithmetic, FrostRounds {}

/** Writes its result to `out` and returns 0 or nothing. A predicate returns its answer instead. */
type Primitive = (out: Uint8Array, ...inputs: readonly Uint8Array[]) => unknown;
type Finder<T> = (name: string) => T;

let loading: Promise<Curve> | undefined;
let loaded: Points | undefined;

/** Where WebAssembly is needed, this takes a tenth of a second and some memory, once in each thread. */
export function loadCurve(): Promise<Curve> {
  loading ??= fastestCurve();
  return loading;
}

async function fastestCurve(): Promise<Curve> {
  const [points, native] = [pointsOf(sodiumFunction), nativeEdwards()];
  if (points !== undefined && native !== undefined) return { ...points, ...native };
  return { ...(await openCurve(sodiumFunction)), ...native };
}

/** For public values, synchronously. Without native libsodium it is slow until the WebAssembly has loaded. */
export function availablePoints(): Points {
  loaded ??= pointsOf(sodiumFunction);
  if (loaded !== undefined) return loaded;
  loadCurve().then(
    (curve) => (loaded = curve),
    () => undefined,
  );
  return publicPoints;
}

/** Uses the functions that `native` provides, and WebAssembly for the rest. Both give the same results. */
export async function openCurve(native: Finder<Primitive | undefined>): Promise<Curve> {
  const wasm = await webAssembly();
  const pick = (name: string): Primitive => native(name) ?? wasm(name);
  const points = pointsOf(pick);
  if (points === undefined) throw new Error("libsodium has no Ed25519");
  const base = pick("crypto_scalarmult_ed25519_base_noclamp");
  const multiplyScalars = wasm("crypto_core_ed25519_scalar_mul");
  const addScalars = wasm("crypto_core_ed25519_scalar_add");
  const reduce = wasm("crypto_core_ed25519_scalar_reduce");
  const curve: Points & SecretArithmetic = {
    ...points,
    scalarLength: elementLength,
    isReduced: (scalar) => isReduced(curve, scalar),
    multiplyBase: (secret) =>
      withSecret(secret, (scalar) => {
        // libsodium ignores bit 255 here, but not when it adds scalars.
        if (!isReduced(curve, scalar)) throw new RangeError("invalid scalar");
        return callPrimitive(base, scalar);
      }),
    multiplyAdd(a, b, c) {
      const product = callPrimitive(multiplyScalars, a, b);
      const sum = callPrimitive(addScalars, product, c);
      product.fill(0);
      return sum;
    },
    reduce(bytes) {
      if (bytes.length !== 2 * elementLength) throw new RangeError("expected 64 bytes");
      const out = secretBytes(elementLength);
      reduce(out, bytes);
      return out;
    },
  };
  return { ...curve, ...referenceRounds(curve) };
}

function isReduced(curve: SecretArithmetic, scalar: Uint8Array): boolean {
  if (scalar.length !== elementLength) return false;
  const long = secretBytes(2 * elementLength);
  long.set(scalar);
  const rest = curve.reduce(long);
  const difference = rest.reduce((bits, byte, i) => bits | (byte ^ (scalar[i] ?? 0)), 0);
  for (const copy of [long, rest]) copy.fill(0);
  return difference === 0;
}

/** Undefined if a primitive is missing. */
function pointsOf(find: Finder<Primitive | undefined>): Points | undefined {
  const multiply = find("crypto_scalarmult_ed25519_noclamp");
  const add = find("crypto_core_ed25519_add");
  const isValid = find("crypto_core_ed25519_is_valid_point");
  if (!multiply || !add || !isValid) return undefined;
  return {
    multiply(scalar, point) {
      const out = secretBytes(elementLength);
      const isWellFormed = areElements([scalar, point]);
      return isWellFormed && multiply(out, scalar, point) === 0 ? out : undefined;
    },
    add: (one, other) => callPrimitive(add, one, other),
    isGenerator: (point) => areElements([point]) && Boolean(isValid(point)),
  };
}

function callPrimitive(primitive: Primitive, ...inputs: readonly Uint8Array[]): Uint8Array {
  const out = secretBytes(elementLength);
  const succeeded = areElements(inputs) && (primitive(out, ...inputs) ?? 0) === 0;
  if (!succeeded) throw new RangeError("invalid point or scalar");
  return out;
}

/** libsodium always reads 32 bytes, regardless of the buffer's length. */
function areElements(all: readonly Uint8Array[]): boolean {
  return all.every(({ length }) => length === elementLength);
}

/** Copies arguments into the module's memory, and overwrites them there. */
async function webAssembly(): Promise<(name: string) => Primitive> {
  const { default: instantiate } = await import("libsodium-sumo");
  const sodium = await instantiate();
  const find = (name: string): ((...addresses: readonly number[]) => number) => {
    const found = sodium[`_${name}`];
    if (found === undefined) throw new Error(`libsodium has no ${name}`);
    return found;
  };
  const scratch = find("malloc")(8 * elementLength);
  return (name) => {
    const run = find(name);
    return (out, ...inputs) => {
      let end = scratch;
      const addresses = [out, ...inputs].map((bytes) => {
        const address = end;
        sodium.HEAPU8.set(bytes, address);
        end += bytes.length;
        return address;
      });
      const status = run(...addresses);
      out.set(sodium.HEAPU8.subarray(scratch, scratch + out.length));
      sodium.HEAPU8.fill(0, scratch, end);
      return status;
    };
  };
}
