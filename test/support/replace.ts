/** @module Replaces properties of shared objects for the length of one test. */

export interface Replacements {
  value<T extends object, K extends keyof T>(object: T, key: K, value: T[K]): void;
  getter<T extends object, K extends keyof T>(object: T, key: K, get: () => T[K]): void;
  restore(): void;
}

/** Call it at the top of a `describe`: it restores everything before that suite's other `afterEach` hooks run. */
export function replacements(): Replacements {
  const undo: (() => void)[] = [];
  const define = (object: object, key: PropertyKey, descriptor: PropertyDescriptor): void => {
    const before = Object.getOwnPropertyDescriptor(object, key);
    undo.unshift(() =>
      before === undefined
        ? Reflect.deleteProperty(object, key)
        : Object.defineProperty(object, key, before),
    );
    Object.defineProperty(object, key, { configurable: true, ...descriptor });
  };
  const restore = (): void => {
    for (const one of undo.splice(0)) one();
  };
  afterEach(restore);
  return {
    value: (object, key, value) => define(object, key, { value, writable: true }),
    getter: (object, key, get) => define(object, key, { get }),
    restore,
  };
}
