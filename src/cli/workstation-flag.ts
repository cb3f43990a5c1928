/** @module The flag --dir of the commands for the admin workstation. */
import { Option } from "commander";
import { findWorkstation } from "../deployment/find-workstation.js";

/** Required only if the directory cannot be found. */
export function workstationFlag(): Option {
  const found = findWorkstation();
  const flag = new Option(
    "--dir <dir>",
    "the cluster directory, including ca/ (default: the current one, ./cluster, or the one that the renewal timer uses)",
  ).makeOptionMandatory();
  return found === undefined ? flag : flag.default(found);
}
