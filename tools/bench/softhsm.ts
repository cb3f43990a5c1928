/** @module An empty SoftHSM2 token, which benchmarks use beside the cluster. */
import { mkdir, writeFile } from "node:fs/promises";
import { succeed } from "../../test/support/run.js";
import type { Token } from "./sign-load.js";

const usualModule = "/usr/lib/softhsm/libsofthsm2.so";
export const softHsmHelp: string = `SOFTHSM2_MODULE names SoftHSM2's module, if it is not ${usualModule}.`;

export async function createSoftHsm(directory: string): Promise<Token> {
  const [file, tokens, pin] = [`${directory}/softhsm2.conf`, `${directory}/tokens`, "123456"];
  await mkdir(tokens, { recursive: true });
  await writeFile(file, `directories.tokendir = ${tokens}\nlog.level = ERROR\n`);
  const module = process.env["SOFTHSM2_MODULE"] ?? usualModule;
  const env = { ...process.env, SOFTHSM2_CONF: file, THSM_PIN: pin };
  const token = ["--free", "--label", "dns", "--pin", pin, "--so-pin", pin];
  await succeed("softhsm2-util", ["--module", module, "--init-token", ...token], { env });
  return { module, env };
}
