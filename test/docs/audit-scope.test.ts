/** @module docs/security/audit-scope.md against what the bundler has put into the node's program. */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { packageFolder } from "../../src/base/package.js";

const read = (path: string): string => readFileSync(join(packageFolder, path), "utf8");
const page = read("docs/security/audit-scope.md");
const after = (marker: string): string => page.split(`<!-- ${marker} -->`)[1]!;

/** A block has a folder, which ends in a slash, before the names in it. */
function listed(marker: string): string[] {
  let folder = "";
  return after(marker)
    .split(/```(?:text)?/)[1]!
    .trim()
    .split(/\s+/)
    .flatMap((word) => {
      if (!word.endsWith("/")) return join("src", folder, word.includes(".") ? word : `${word}.ts`);
      folder = word;
      return [];
    });
}

describe("docs/security/audit-scope.md", () => {
  const inputs = JSON.parse(read("dist/node-inputs.json")) as string[];
  const [inScope, others] = [listed("decides"), listed("other")];
  const bundled = inputs.flatMap(
    (file) => /^dist\/(src\/.*)\.js$/.exec(file)?.[1]?.concat(".ts") ?? [],
  );

  it("lists every file of the node's program, the vault and the addons", () => {
    const inFolder = (folder: string): string[] =>
      readdirSync(join(packageFolder, folder), { recursive: true, encoding: "utf8" })
        .filter((name) => /\.(ts|c|h)$/.test(name))
        .map((name) => join(folder, name));
    expect(bundled).to.include("src/node/vault/signing-worker.ts");
    expect(
      bundled.filter((file) => !inScope.includes(file) && !others.includes(file)),
    ).to.deep.equal([]);
    expect(
      [...inFolder("src/node/vault"), ...inFolder("src/base/addon")].filter(
        (file) => !inScope.includes(file),
      ),
    ).to.deep.equal([]);
  });

  it("lists no source file that is gone, and states the size of the listed files", () => {
    expect(inScope.filter((file) => !existsSync(join(packageFolder, file)))).to.deep.equal([]);
    expect(others.filter((file) => !bundled.includes(file))).to.deep.equal([]);
    const [, lines = "", files] = /about ([\d,]+) lines in (\d+) files/.exec(page) ?? [];
    const counted = inScope.reduce((sum, file) => sum + read(file).split("\n").length - 1, 0);
    expect(Number(files)).to.equal(inScope.length);
    expect(Number(lines.replace(",", ""))).to.be.closeTo(counted, 300);
  });

  it("names only existing source files in its section on the loss of a key", () => {
    const named = [
      ...after("loss")
        .split("\n## ")[0]!
        .matchAll(/`(\S+(?:\.ts|\/))`/g),
    ];
    expect(named).to.have.length.above(20);
    const gone = named.filter(([, file]) => !existsSync(join(packageFolder, "src", file!)));
    expect(gone.map(([, file]) => file)).to.deep.equal([]);
  });

  it("lists exactly the npm packages that the node's program uses", () => {
    const packages = inputs.flatMap(
      (file) => /^.*node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(file)?.[1] ?? [],
    );
    const named = [
      ...after("packages")
        .split("\n## ")[0]!
        .matchAll(/`([^`]+)`/g),
    ].map(([, name]) => name);
    expect(named).to.have.members([...new Set(packages)]);
  });

  it("correctly states that the node's program has no dealer and no code that combines shares", () => {
    const whole =
      /^src\/(client\/|scheme\/.*(dealer|combine|recover|quorum|answers|judge|primes|factors|\/schemes))/;
    expect(
      [...bundled, "src/scheme/rsa/dealer.ts"].filter((file) => whole.test(file)),
    ).to.deep.equal(["src/scheme/rsa/dealer.ts"]);
    expect(bundled).not.to.include("src/scheme/schemes.ts");
  });

  it("mentions in its rules only functions and files within the audit's scope", () => {
    const rules = page.slice(page.indexOf("## What happens"), page.indexOf("## Our own"));
    const source = inScope.map(read).join("\n");
    const isKnown = (name: string): boolean =>
      name.endsWith(".ts")
        ? inScope.includes(name.includes("/") ? `src/${name}` : `src/node/keys/${name}`)
        : name.split(".").every((part) => source.includes(part));
    const names = [...rules.matchAll(/`([^` ]+)`/g)].map(([, name = ""]) => name);
    expect(names.filter((name) => !name.endsWith("/") && !isKnown(name))).to.deep.equal([]);
  });
});
