/** @module The flag --dir of the commands for the admin workstation. */
import { findWorkstation, operatorIn } from "../deployment/find-workstation.js";
import { actingFor } from "../base/process/service-user.js";
import { ownerOf } from "../base/process/trust.js";
import type { Parameter } from "./row.js";

/** Required only if the directory cannot be found. */
export const workstationFlag: Parameter & { required: true } = {
  help: "the cluster directory, including ca/ (default: the current one, ./cluster, or the one that the renewal timer uses)",
  required: true,
  default: findWorkstation,
};

/** Root becomes the owner of the cluster's directory, if that user also has the operator's keys. Returns `dir`. */
export function actingOnWorkstation(dir: string): string {
  const operator = operatorIn(dir);
  if (operator !== undefined && (ownerOf([dir])?.uid ?? 0) !== 0) actingFor(operator);
  return dir;
}
