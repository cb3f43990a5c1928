/** @module The small C programs of the tests, compiled where they are needed. */
import { fileURLToPath } from "node:url";
import { succeed } from "./run.js";

/** Compiles `source`, a path in the repository. It may use PKCS#11's header. */
export async function compile(
  source: string,
  program: string,
  more: readonly string[] = [],
): Promise<void> {
  const file = fileURLToPath(new URL(`../../../${source}`, import.meta.url));
  const { stdout } = await succeed("pkg-config", ["--cflags", "p11-kit-1"]);
  const flags = ["-std=c11", "-D_GNU_SOURCE", "-O1", "-Wall", "-Wextra", "-Werror"];
  const include = stdout.toString("utf8").trim().split(/\s+/);
  await succeed("cc", [...flags, ...include, file, "-o", program, "-ldl", "-lpthread", ...more]);
}
