/**
 * @module Replaces every source of nondeterminism in this process: files, time and randomness. It also replaces
 * signatures, HKDF and HPKE, which are slow. That is sound because the simulated
 * attacker signs only with identities that it owns, and opens only what is sealed to its own keys.
 * Nothing undoes this, so only `seeds.ts` may call it.
 */
import crypto from "node:crypto";
import syncFiles from "node:fs";
import files from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import timers from "node:timers/promises";
import { CipherSuite } from "@hpke/core";
import { IdentityKey, IdentityPublicKey } from "../../src/identity/identity-key.js";
import type { HpkeKey } from "../../src/base/native/hpke.js";
import { Clock, type Timer } from "./clock.js";
import { Dice } from "./dice.js";
import type { Disk } from "./disk.js";
import { fileSystem, simulatedPath } from "./file-system.js";
import { forgetResults } from "./memo.js";

export interface Platform {
  readonly clock: Clock;
  readonly entropy: Dice;
  diskOf(machine: string): Disk;
}

let current: Platform = {
  clock: new Clock(),
  entropy: new Dice(0),
  diskOf: () => {
    throw new Error("no simulation is running");
  },
};

let stamps = 0;

export function usePlatform(platform: Platform): void {
  current = platform;
  forgetResults();
}

export function installPlatform(): void {
  Object.assign(
    files,
    fileSystem((machine) => current.diskOf(machine)),
  );
  Object.assign(crypto, { randomBytes: (length: number) => current.entropy.bytes(length) });
  Object.assign(syncFiles.realpathSync, { native: (path: string) => path });
  Object.assign(syncFiles, {
    existsSync: (path: string) => {
      const [, machine, , file = ""] = simulatedPath.exec(path) ?? [];
      return machine !== undefined && current.diskOf(machine).files.has(file);
    },
    // Only owners, modes and stamps are read this way. A stamp that always changes makes the caller read the disk.
    statSync: () => ({
      ctimeMs: ++stamps,
      mode: 0o600,
      uid: process.geteuid?.(),
      isFile: () => true,
    }),
    // No other user controls a path on a simulated disk.
    lstatSync: () => undefined,
    async *createReadStream(path: string, { start = 0 } = {}) {
      yield (await files.readFile(path)).subarray(start);
    },
  });
  replaceTime();
  replaceCryptography();
  // Each allocation outside the pool costs more than most uses of its buffer.
  Buffer.poolSize = 1 << 20;
  // Many simulated commands can end at once, and each adds a listener.
  process.setMaxListeners(0);
  syncBuiltinESMExports();
}

function replaceTime(): void {
  const clear = (timer: Timer): void => current.clock.clear(timer);
  Object.assign(globalThis, {
    setTimeout: (run: () => void, ms = 0) => current.clock.start(run, ms),
    setInterval: (run: () => void, ms = 0) => current.clock.start(run, ms, true),
    clearTimeout: clear,
    clearInterval: clear,
    Date: new Proxy(Date, {
      construct: (Real, [value = current.clock.nowMs]: [number?]) => new Real(value),
    }),
  });
  Date.now = () => current.clock.nowMs;
  performance.now = () => current.clock.elapsedMs;
  Object.assign(timers, {
    setTimeout: (ms: number) => new Promise<void>((wake) => void current.clock.start(wake, ms)),
  });
  const timedOut = new DOMException("timed out", "TimeoutError");
  AbortSignal.timeout = (ms) => {
    const controller = new AbortController();
    current.clock.start(() => controller.abort(timedOut), ms);
    return controller.signal;
  };
  // The real one holds its signals weakly, so the garbage collector could change a run.
  AbortSignal.any = (signals) => {
    const controller = new AbortController();
    for (const one of signals) {
      if (one.aborted) controller.abort(one.reason);
      one.addEventListener("abort", () => controller.abort(one.reason));
    }
    return controller.signal;
  };
}

function replaceCryptography(): void {
  Object.assign(crypto, {
    hkdfSync: (_digest: string, secret: Buffer, salt: Buffer, info: string) =>
      crypto.hash("sha256", Buffer.concat([secret, salt, Buffer.from(info)]), "buffer"),
  });
  const signature = Buffer.alloc(64);
  IdentityKey.prototype.sign = () => signature;
  IdentityPublicKey.prototype.verify = () => true;
  Object.assign(CipherSuite.prototype, {
    // The result must be a copy, because the caller erases the plaintext.
    seal: (to: { recipientPublicKey: { key: Uint8Array } }, secret: ArrayBuffer) =>
      Promise.resolve({ enc: to.recipientPublicKey.key, ct: secret.slice(0) }),
    open: (to: { recipientKey: { publicKey: HpkeKey }; enc: Buffer }, ciphertext: Uint8Array) =>
      // The exchange fails if the key is erased.
      to.recipientKey.publicKey.exchange(to.enc) &&
      Buffer.from(to.recipientKey.publicKey.key).equals(to.enc)
        ? Promise.resolve(Uint8Array.from(ciphertext))
        : Promise.reject(new Error("sealed to another key")),
  });
}
