/** @module Test clusters have the same names, so in one cache directory they would replace each other's snapshots. */
import { mkdtempSync, rmSync } from "node:fs";
import { homedir, tmpdir } from "node:os";
import { join } from "node:path";

/** Gives this process and its children their own cache and state directories. Returns a function that empties them. */
export function isolateUserDirectories(): () => void {
  const { env } = process;
  // Without its cache, Go would compile nats-server again for each file.
  env["GOCACHE"] ||= join(env["XDG_CACHE_HOME"] || join(homedir(), ".cache"), "go-build");
  const dir = mkdtempSync(join(tmpdir(), "thsm-user-"));
  const own = { XDG_CACHE_HOME: join(dir, "cache"), XDG_STATE_HOME: join(dir, "state") };
  Object.assign(env, own);
  process.on("exit", () => remove(dir));
  return () => Object.values(own).forEach(remove);
}

function remove(path: string): void {
  rmSync(path, { recursive: true, force: true, maxRetries: 5 });
}
