/**
 * @module The containers of compose/, from compose/up to a signed zone. Minutes, root, and a Debian to
 * debootstrap: only in test:all, as root. `npm run test:containers` does the same.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { needs, root, slow } from "../../support/needs.js";

const script = fileURLToPath(new URL("../../../../test/containers/run.sh", import.meta.url));

needs(slow, root).describe("the containers of compose/", () => {
  for (const [file, what] of [
    ["single", "lose two nodes"],
    ["cluster", "lose a NATS server, two nodes and the daemon"],
  ] as const) {
    it(`sign a zone, ${what}, sign it again, and leave a clean audit log`, async function () {
      this.timeout(1_300_000);
      const run = spawn(script, [file], { stdio: ["ignore", "inherit", "inherit"] });
      const [code] = (await once(run, "close")) as [number | null];
      expect(code).to.equal(0);
    });
  }
});
