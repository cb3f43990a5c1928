/** @module The cluster's directory on an admin workstation, if nobody has named it. */
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { renewalTimers, installedConfig } from "./layouts.js";

/** The current directory, ./cluster, or the one that this host's only renewal timer names. */
export function findWorkstation(): string | undefined {
  const timed = renewalTimers().map(({ dir }) => dir);
  return [".", "./cluster", ...(timed.length === 1 ? timed : [])].find((dir) =>
    existsSync(join(dir, "plan.toml")),
  );
}

/** The installed operator.toml, or that of an operator whose keys are in the cluster's directory. */
export function ownOperator(): string | undefined {
  const dir = findWorkstation();
  return installedConfig("operator") ?? (dir && operatorIn(dir));
}

/** The operator.toml of an operator whose keys are in the cluster's directory. */
export function operatorIn(dir: string): string | undefined {
  const own = foldersIn(dir).find((folder) =>
    ["operator.toml", "login.nk"].every((name) => existsSync(join(folder, name))),
  );
  return own && join(own, "operator.toml");
}

/** A user may be able to enter the directory, and not to list it. */
function foldersIn(dir: string): string[] {
  try {
    return readdirSync(dir)
      .toSorted()
      .map((name) => join(dir, name));
  } catch {
    return [];
  }
}
