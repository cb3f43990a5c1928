/** @module Preloaded into a program, kills it just before its n-th rename, removal or sync (`?at=n`). */
import promises from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";

let left = Number(new URL(import.meta.url).searchParams.get("at"));

function count(owner: object, name: string): void {
  const original = Reflect.get(owner, name) as (...all: unknown[]) => unknown;
  Reflect.set(owner, name, function (this: unknown, ...all: unknown[]) {
    if (--left === 0) process.kill(process.pid, "SIGKILL");
    return original.apply(this, all);
  });
}

const handle = await promises.open(process.execPath);
count(Object.getPrototypeOf(handle) as object, "sync");
await handle.close();
for (const name of ["rename", "rm"]) count(promises, name);
syncBuiltinESMExports();
