/** @module The small C programs of the tests, compiled where they are needed. */
import { fileURLToPath } from "node:url";
import { succeed } from "./run.js";

/** The gate sets WERROR, as for the Makefiles. */
export const warnings: readonly string[] = [
  "-Wall",
  "-Wextra",
  process.env["WERROR"] || "-Wno-error",
];

/** Compiles `source`, a path in the repository. It may use PKCS#11's header. */
export async function compile(
  source: string,
  program: string,
  more: readonly string[] = [],
): Promise<void> {
  const file = fileURLToPath(new URL(`../../../${source}`, import.meta.url));
  const { stdout } = await succeed("pkg-config", ["--cflags", "p11-kit-1"]);
  const flags = ["-std=c23", "-D_GNU_SOURCE", "-O1", ...warnings];
  const include = stdout.toString("utf8").trim().split(/\s+/);
  await succeed("cc", [...flags, ...include, file, "-o", program, "-ldl", "-lpthread", ...more]);
}
