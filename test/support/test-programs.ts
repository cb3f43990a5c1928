/** @module The helper programs that `bin/bundle.js` bundles, because loading the library file by file triples their start. */
import { join } from "node:path";
import { packageFolder } from "../../src/base/package.js";

export function testProgram(name: "fake-daemon" | "signing-process" | "dealer"): string {
  return join(packageFolder, "dist/test-programs", `${name}.js`);
}
