/**
 * @module The verdict files of release 0.3.0 and earlier: one word in a file that is named after the request, or an order
 * about shares. They allow no dealer that could be avoided, and no move under a guard.
 */
import { parseJson } from "../../base/validation/validate.js";
import { parseListing, type Kind } from "./requests.js";
import { shareName, type Verdict } from "./verdict.js";

/** Reads a verdict in one of the old forms. Undefined for any other content. @throws HsmError for a damaged order */
export function parseOldVerdict(kind: Kind, name: string, bytes: Buffer): Verdict | undefined {
  if (kind === "erasure") {
    const { action, shares }: { action?: unknown; shares?: unknown } = Object(parseJson(bytes));
    if (action !== "erase" && action !== "keep") return undefined;
    const covers = parseListing.erasure({ shares }).shares.map(shareName);
    return { kind, action: action === "erase" ? "approve" : "reject", covers, code: name };
  }
  const action = bytes.toString("utf8").trim();
  if (kind === "state" || (action !== "approve" && action !== "reject")) return undefined;
  return { kind, action, covers: [name], code: kind === "roster" ? name.slice(0, 40) : name };
}
