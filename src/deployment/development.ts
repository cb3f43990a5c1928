/** @module Recognises the directory of a development cluster. `admin/dev/layout.ts` has its folders. */
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";

/** A production cluster may have a member that is named "nodes", but its directory has no pkcs11.conf. */
export function isDevelopmentCluster(dir: string): boolean {
  return ["nodes", "pkcs11.conf"].every((name) => existsSync(join(dir, name)));
}

/** The development cluster that has this member's directory. A node's is one level deeper than the others. */
export function developmentDirAbove(memberDir: string): string | undefined {
  return [dirname(memberDir), dirname(dirname(memberDir))].find(isDevelopmentCluster);
}
