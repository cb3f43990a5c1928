/** @module The KSR, the SKR and the plan as files. */
import { join } from "node:path";
import { withFileName } from "../../identity/settings-file.js";
import { parseKeyFile, type KeyFile, type KeyFileKind } from "../../keys/ceremony/key-file.js";
import { requireSoundPlan } from "../../keys/ceremony/plan.js";
import { decodeText, readSmallFile } from "../../base/util/small-file.js";

const maxRequestBytes = 1 << 20;

/** @throws HsmError `ERR_INVALID_ARGUMENT` */
export async function readKeyFile(path: string, kind: KeyFileKind): Promise<KeyFile> {
  return await withFileName(path, async () => {
    const bytes = await readSmallFile(
      path,
      kind === "KeySigningRequest" ? maxRequestBytes : undefined,
    );
    return await parseKeyFile(decodeText(bytes), kind);
  });
}

export function planPath(dir: string): string {
  return join(dir, "plan.txt");
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` */
export async function readPlan(dir: string): Promise<KeyFile> {
  const plan = await readKeyFile(planPath(dir), "CeremonyPlan");
  await withFileName(planPath(dir), async () => requireSoundPlan(plan));
  return plan;
}
