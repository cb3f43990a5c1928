/** @module What `thsm status` finds in Knot's configuration and, as root, in its login and its zones. */
import { stat } from "node:fs/promises";
import { isOurModule, knotOf } from "../../diagnosis/host/applications.js";
import { DoctorRun, type DoctorFinding } from "../../diagnosis/host/doctor-run.js";
import { examineKnot } from "../../diagnosis/host/examine.js";
import { codeOf } from "../../errors.js";
import type { StatusFinding } from "../../diagnosis/index.js";

/** `tokens`: those that the module offers. Root checks the login and the zones too, with the client in `clientFile`. */
export async function knotFindings(
  knotFile: string,
  tokens: readonly string[],
  clientFile: string,
): Promise<StatusFinding[]> {
  const applications = await knotOf(new DoctorRun(), knotFile, undefined).catch(() => []);
  const ours = applications.filter(
    ({ module = "", token = "" }) => isOurModule(module) || tokens.includes(token),
  );
  const faults: string[] = [];
  for (const { module, token, pin } of ours) {
    if (token !== undefined && !tokens.includes(token))
      faults.push(`${knotFile} names the token ${token}, but this host has ${tokens.join(", ")}`);
    for (const file of [module, pin]) {
      if (typeof file !== "string" || !file.startsWith("/")) continue;
      if (codeOf(await stat(file).catch((error: unknown) => error)) === "ENOENT")
        faults.push(`${knotFile} names ${file}, which does not exist`);
    }
  }
  if (faults.length === 0 && ours.length > 0 && process.geteuid?.() === 0) {
    const { findings } = await examineKnot(knotFile, clientFile);
    return findings.map(warningOf);
  }
  return faults.map(faultOf);
}

/** A skipped check, a file that is too open and an unused keystore do not stop signing. */
export function warningOf({ code, text }: Pick<DoctorFinding, "code" | "text">): StatusFinding {
  const isHarmless =
    code === "UNCHECKED" ||
    (code === "FILE_MODE" && !text.includes(" cannot ")) ||
    text.includes(": no policy has keystore: ");
  return isHarmless
    ? { code: "knot-setup", text: `${text}. Run thsm doctor as root` }
    : faultOf(text);
}

function faultOf(fault: string): StatusFinding {
  return {
    code: "knot-fault",
    text: `Knot may be unable to sign: ${fault}. Run thsm doctor as root`,
  };
}
