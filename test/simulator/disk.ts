/** @module One machine's disk in memory. It knows what was synced, and can interrupt the process at any write. */
import { dirname } from "node:path";
import { never } from "./clock.js";

export interface Inode {
  /** Replaced by each write, never changed. */
  bytes: Buffer;
  synced: Buffer;
}

/** `kill` keeps unsynced writes, and `power cut` loses them. A `stall` delays the completion of one write. */
export type Interruption = "kill" | "power cut" | "stall";

/** The administrator's commands have this process number. They are never interrupted. */
export const administrator = 0;

export class Disk {
  /** By path below the data directory. */
  files: Map<string, Inode> = new Map<string, Inode>();
  /** The number of the process that may use the disk. */
  process = 1;
  /** Called after each change below `keys/`. */
  onSharesChanged: () => void = () => undefined;
  onInterrupted: (how: Interruption) => void = () => undefined;
  #durable = new Map<string, Inode>();
  #trap: { writes: number; readonly how: Interruption } | undefined;
  #stalled: (() => void)[] = [];

  get isStalled(): boolean {
    return this.#stalled.length > 0;
  }

  /** Interrupts the process right after so many more writes. */
  arm(how: Interruption, writes: number): void {
    this.#trap = { writes, how };
  }

  disarm(): void {
    this.#trap = undefined;
  }

  resume(): void {
    for (const resume of this.#stalled.splice(0)) resume();
  }

  /** No call of the running process returns from now on. */
  endProcess(): void {
    this.process++;
    this.#stalled = [];
  }

  cutPower(): void {
    this.files = new Map(this.#durable);
    for (const inode of this.files.values()) inode.bytes = inode.synced;
    this.onSharesChanged();
  }

  /** The kernel writes back everything. */
  flush(): void {
    this.#durable = new Map(this.files);
    for (const inode of this.files.values()) inode.synced = inode.bytes;
  }

  syncDirectory(directory: string): void {
    for (const path of new Set([...this.#durable.keys(), ...this.files.keys()])) {
      if (dirname(path) !== directory) continue;
      const inode = this.files.get(path);
      if (inode === undefined) this.#durable.delete(path);
      else this.#durable.set(path, inode);
    }
  }

  /** The files that would survive a power cut, with their synced bytes. */
  durable(): [path: string, bytes: Buffer][] {
    return [...this.#durable].map(([path, { synced }]) => [path, synced]);
  }

  /** One file of `durable`. */
  durableFile(path: string): Buffer | undefined {
    return this.#durable.get(path)?.synced;
  }

  /** Replaces all files with an earlier result of `durable`. */
  restore(copy: readonly [path: string, bytes: Buffer][]): void {
    this.#durable = new Map(copy.map(([path, bytes]) => [path, { bytes, synced: bytes }]));
    this.cutPower();
  }

  read<T>(process: number, look: () => T): Promise<T> {
    if (process !== administrator && process !== this.process) return never();
    try {
      return Promise.resolve(look());
    } catch (error) {
      return Promise.reject(error);
    }
  }

  write<T>(process: number, path: string, change: () => T): Promise<T> {
    const done = this.read(process, change);
    if (process !== this.process) return done;
    if (path.startsWith("/keys/")) this.onSharesChanged();
    const trap = this.#trap;
    if (trap === undefined || --trap.writes > 0) return done;
    this.#trap = undefined;
    done.catch(() => undefined);
    this.onInterrupted(trap.how);
    if (trap.how !== "stall") return never();
    return new Promise<void>((resume) => this.#stalled.push(resume)).then(() => done);
  }
}
