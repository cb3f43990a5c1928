/** @module One zone that waits for the cluster must not hold up Knot's start, or make systemd stop Knot. */
import { readdirSync, readFileSync } from "node:fs";
import { expect } from "chai";

describe("Knot's start-up, as our examples configure it,", () => {
  it("is asynchronous in every published configuration of a server", () => {
    const pages = readdirSync("docs", { recursive: true, encoding: "utf8" })
      .filter((name) => name.endsWith(".md"))
      .map((name) => readFileSync(`docs/${name}`, "utf8"));
    const sections = pages.flatMap((text) => text.match(/^server:\n( .*\n)+/gm) ?? []);
    expect(sections).to.have.length.of.at.least(3);
    for (const section of sections) expect(section).to.match(/^ +async-start: on$/m);
  });

  it("has no time limit under systemd", () => {
    const dropIn = readFileSync("packaging/knot-dropin.conf", "utf8");
    expect(dropIn).to.match(/^\[Service\]\n(#.*\n)*TimeoutStartSec=infinity$/m);
  });
});
