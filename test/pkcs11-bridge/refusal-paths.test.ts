/** @module No refusal of the module is silent: its source has one way to fail, and refusal-paths.c takes each use of it. */
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { fixture } from "../support/steps.js";
import { buildModule, buildRefusalPaths, modulePath, moduleSources } from "./harness.js";

const literal = /"(?:[^"\\]|\\.)*"/g;
const literals = String.raw`((?:"(?:[^"\\]|\\.)*"\s*)+)`;

/** Without comments. names.c only lists the codes. */
const sources = readdirSync(moduleSources)
  .filter((name) => /\.[ch]$/.test(name) && name !== "names.c")
  .map((name) => {
    const text = readFileSync(join(moduleSources, name), "utf8");
    return { name, code: text.replaceAll(/\/\*[^]*?\*\//g, "") };
  });

/** The format strings that follow `call` in the source. */
function formatsOf(call: string): string[] {
  return sources.flatMap(({ code }) =>
    [...code.matchAll(new RegExp(call + literals, "g"))].map(([, parts = ""]) =>
      (parts.match(literal) ?? []).map((part) => part.slice(1, -1)).join(""),
    ),
  );
}

function patternOf(format: string): string {
  return format
    .split(/%(?:l|z)?[sdux]/)
    .map((text) => text.replaceAll(/[.*+?^${}()|[\]\\]/g, "\\$&"))
    .join(".+");
}

describe("the error paths of the PKCS#11 module", function () {
  this.timeout(180_000);
  const log = fixture(async () =>
    execFileSync(await buildRefusalPaths(), { encoding: "utf8" }).split("\n"),
  );

  it("return no error without logging a reason, except for return values that are normal in PKCS#11", () => {
    const answers = new Set<string>();
    for (const { name, code } of sources) {
      const rest = code
        .replaceAll(/ANSWER\((CKR_\w+)\)/g, (_, answer: string) => (answers.add(answer), ""))
        .replaceAll(/REFUSE\([^";]*"/g, "")
        .replaceAll(/[=!]= CKR_\w+/g, "");
      expect(rest.match(/CKR_(?!OK\b)\w+/g), name).to.equal(null);
    }
    expect([...answers]).to.have.members([
      "CKR_ATTRIBUTE_SENSITIVE",
      "CKR_ATTRIBUTE_TYPE_INVALID",
      "CKR_BUFFER_TOO_SMALL",
      "CKR_CRYPTOKI_ALREADY_INITIALIZED",
      "CKR_FUNCTION_FAILED",
      "CKR_FUNCTION_NOT_PARALLEL",
      "CKR_MECHANISM_INVALID",
      "CKR_NO_EVENT",
      "CKR_SIGNATURE_INVALID",
      "CKR_USER_ALREADY_LOGGED_IN",
    ]);
  });

  it("each log one line with the function, the return value and the reason", async () => {
    const lines = await log();
    const formats = formatsOf(String.raw`\bREFUSE\([^";#]*?,\s*`);
    const uses = sources.flatMap(({ code }) => code.match(/(?<!define )\bREFUSE\(/g) ?? []);
    expect(new Set(formats).size, "refusals with a text of their own").to.equal(uses.length);
    const unseen = formats.filter((format) => {
      const pattern = new RegExp(`^C_\\w+ returns CKR_\\w+: ${patternOf(format)}$`);
      return !lines.some((line) => pattern.test(line));
    });
    expect(unseen, "add a call to refusal-paths.c for").to.deep.equal([]);
    expect(lines.filter((line) => line.includes("recorded no reason"))).to.have.length(1);
    expect(lines.join(""))
      .to.match(/^[ -~]+$/)
      .and.not.to.contain("1234");
  });

  it("log a notice if a call succeeds but does less than was requested", async () => {
    const lines = await log();
    const formats = formatsOf(String.raw`\bnotice\(`);
    expect(formats).to.have.length.above(0);
    for (const format of formats) {
      expect(lines.join("\n")).to.match(new RegExp(`^${patternOf(format)}$`, "m"));
    }
  });
});

describe("the PKCS#11 module and the native Node.js addon", function () {
  this.timeout(180_000);

  it("need no function that glibc 2.38 renames", async () => {
    await buildModule();
    const addon = fileURLToPath(new URL("../../programs/kernel.node", import.meta.url));
    for (const binary of [modulePath, addon]) {
      const needed = execFileSync("nm", ["-D", "--undefined-only", binary], { encoding: "utf8" });
      expect(needed)
        .to.contain("snprintf")
        .and.not.to.match(/strto[ilu]|scanf|\bato[il]|strlc/);
    }
  });
});
