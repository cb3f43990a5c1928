/** @module docs/reference/errors.md lists every error code with its PKCS#11 return value, and every finding of doctor and audit. */
import { readFileSync } from "node:fs";
import { expect } from "chai";
import { adviceFor, type Advice } from "../../src/audit/checks/advice.js";
import { severities, type Severity } from "../../src/audit/checks/findings.js";
import { doctorCodes, faults, warningCodes } from "../../src/health/faults.js";
import { errorAdvice } from "../../src/base/error-advice.js";
import { HsmError, type HsmErrorCode } from "../../src/base/errors.js";
import { ckr } from "../../src/pkcs11-bridge/ckr.js";
import { ckrOf } from "../../src/pkcs11-bridge/errors-to-ckr.js";
import { opNames, type OpName } from "../../src/pkcs11-bridge/rpc/ops.js";
import { usualCauses, zoneAdvice } from "./error-texts.js";
import { expectTables, tableOf } from "./tables.js";

const page = "docs/reference/errors.md";
const errorCodes = Object.keys(errorAdvice).toSorted() as HsmErrorCode[];

/** The PKCS#11 functions behind each operation of the daemon that has return values of its own. */
const functionsOf: Readonly<Partial<Record<OpName, string>>> = {
  sign: "`C_Sign`",
  verify: "`C_Verify`",
  "verify-on-curve": "`C_Verify`",
  generate: "`C_GenerateKeyPair`",
  "generate-pair": "`C_GenerateKeyPair`",
  "generate-on-curve": "`C_GenerateKeyPair`",
  "generate-restricted": "`C_GenerateKeyPair`",
  import: "`C_CreateObject` for a private key",
  keep: "`C_CopyObject`",
  decrypt: "`C_Decrypt`",
  encrypt: "`C_Encrypt`",
  relabel: "`C_SetAttributeValue`",
  store: "`C_CreateObject`",
  "set-pin": "`C_SetPIN`",
  "check-code": "`C_Login` as security officer",
  "reset-pin": "`C_InitPIN`",
};

const quoted = (name: string): string => `\`${name}\``;

/** Turns the references to the manual that programs print into links. */
function linked(text: string): string {
  return text.replaceAll(
    /docs\/([\w/-]+\.md)(?:, “([^”]+)”)?/g,
    (_, file: string, title?: string) =>
      title === undefined
        ? `[${file}](../${file})`
        : `[${title}](../${file}#${title.toLowerCase().replaceAll("'", "").replaceAll(" ", "-")})`,
  );
}

/** The page states these once. */
const generalAdvice =
  /^No action is needed\.$| If there is no explanation, replace the (node|client's identity and review what it signed)\./;

function adviceTable(
  entries: readonly (readonly [string, Pick<Advice, "meaning"> & Partial<Advice>])[],
): string {
  const rows = entries
    .toSorted(([one], [other]) => (one < other ? -1 : 1))
    .map(([code, { meaning, advice = "" }]) => [
      quoted(code),
      meaning,
      linked(advice.replace(generalAdvice, "")),
    ]);
  return tableOf(["code", "meaning", "what to do"], rows);
}

function auditTable(wanted: Severity): string {
  const severityOf = new Map<string, Severity>(Object.entries(severities));
  return adviceTable(Object.entries(adviceFor).filter(([code]) => severityOf.get(code) === wanted));
}

/** "logout" has no return values of its own, so it gives the default. */
function returnValue(code: HsmErrorCode, op: OpName = "logout"): string {
  const value = ckrOf(new HsmError(code, ""), op);
  const [name] = Object.entries(ckr).find(([, one]) => one === value) ?? expect.fail(code);
  return `\`CKR_${name}\` (0x${value.toString(16)})`;
}

describe(page, () => {
  it("documents every error code with its meaning, causes and remedy", async () => {
    const rows = errorCodes.map((code) => {
      const { meaning, advice } = errorAdvice[code];
      return [quoted(code), meaning, usualCauses[code] ?? "", linked(advice)];
    });
    await expectTables(page, {
      "error codes": tableOf(["code", "meaning", "usual causes", "what to do"], rows),
    });
  });

  it("documents the PKCS#11 return value of every error code", async () => {
    const values = [...new Set(errorCodes.map((code) => returnValue(code)))].toSorted();
    const defaults = values.map((value) => {
      const codes = errorCodes.filter((code) => returnValue(code) === value);
      return [value, codes.map(quoted).join(", ")];
    });
    const exceptions = errorCodes.flatMap((code) =>
      opNames
        .filter((op) => returnValue(code, op) !== returnValue(code))
        .map((op) => [
          quoted(code),
          functionsOf[op] ?? expect.fail(`add ${op} to functionsOf`),
          returnValue(code, op),
        ]),
    );
    // One function can use several ops.
    const groups = Map.groupBy(exceptions, ([code, , value]) => `${code} ${value}`);
    const distinct = [...groups.values()].map((rows) =>
      rows[0]!.with(1, [...new Set(rows.map(([, name]) => name))].join(", ")),
    );
    await expectTables(page, {
      "return values": tableOf(["return value", "error codes"], defaults),
      "return values by function": tableOf(["error code", "function", "return value"], distinct),
    });
  });

  it("lists every finding of thsm doctor", async () => {
    await expectTables(page, {
      "findings of thsm doctor": adviceTable(doctorCodes.map((code) => [code, faults[code]])),
    });
  });

  it("also lists the warnings of thsm status", async () => {
    const rows = warningCodes.toSorted().map((code) => {
      const { urgency = "ticket", doctor = "STATUS", meaning } = faults[code];
      return [quoted(code), urgency, quoted(doctor), meaning];
    });
    await expectTables("docs/reference/status.md", {
      warnings: tableOf(["Warning", "Urgency", "Doctor's code", "Meaning"], rows),
    });
  });

  it("documents every code with its meaning and what to do", async () => {
    await expectTables(page, {
      "findings of thsm audit": auditTable("finding"),
      "findings of thsm audit: notes": auditTable("note"),
      "findings of thsm audit zone": adviceTable(Object.entries(zoneAdvice)),
    });
  });

  it("names no code that does not exist", () => {
    const known = [errorAdvice, adviceFor, zoneAdvice].flatMap((codes) => Object.keys(codes));
    const named = readFileSync(page, "utf8").match(/\b(?:ERR|AUDIT|ZONE)_[A-Z_]+/g) ?? [];
    expect([...new Set(named)]).to.have.members(known);
  });
});
