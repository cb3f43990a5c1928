/** @module With Knot's default of one thread, the cluster gets no batches, and signs a zone many times slower. */
import { readdirSync, readFileSync } from "node:fs";
import { expect } from "chai";
import { guidePolicy } from "../../tools/bench/guide-policy.js";

/** Its policy is for `keymgr` on the ceremony host, which signs no zone. */
const withoutZone = "docs/keys/guards.md";

describe("the settings for Knot's signing threads", () => {
  it("match thsm knot setup in every example policy that signs a zone with the cluster", () => {
    const threads = guidePolicy["signing-threads"];
    expect(Number(threads)).to.be.above(1);
    const files = ["bin", "compose", "docs", "examples", "packaging"]
      .flatMap((folder) => readdirSync(folder, { recursive: true, withFileTypes: true }))
      .flatMap((entry) => (entry.isFile() ? `${entry.parentPath}/${entry.name}` : []))
      .filter((file) => file !== withoutZone);
    const texts = ["README.md", ...files].map((file) => readFileSync(file, "utf8"));
    const policies = texts
      .flatMap((text) => text.match(/^policy:\n( .*\n)+/gm) ?? [])
      .filter((policy) => policy.includes("keystore:"));
    expect(policies).to.have.length.of.at.least(3);
    for (const policy of policies)
      expect(policy).to.match(new RegExp(`^ {4}signing-threads: ${threads}( #.*)?$`, "m"));
  });

  // There the threads take turns, so in an outage each waits for its own timeout.
  it("come with a warning for older releases of Knot wherever the manual sets them", () => {
    const lines = readdirSync("docs", { recursive: true, encoding: "utf8" })
      .filter((file) => file.endsWith(".md"))
      .flatMap(
        (file) => readFileSync(`docs/${file}`, "utf8").match(/^ +signing-threads:.*/gm) ?? [],
      );
    expect(lines).to.have.length.of.at.least(3);
    for (const line of lines) expect(line).to.include("before Knot 3.3.2");
  });
});
