/** @module An error has one code: another one's, quoted in its text, would say something else. */
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { readCheckpoint } from "../../src/streams/checkpoint/checkpoint-note.js";
import { readProof } from "../../src/audit/checkpoints/proofs.js";
import { readPlan } from "../../src/deployment/cluster-plan.js";
import { readPart } from "../../src/deployment/public-part.js";
import { HsmError } from "../../src/base/errors.js";
import { readEvidence } from "../../src/keys/evidence/evidence-file.js";
import { rejection } from "../support/errors.js";

const readers: Readonly<Record<string, (path: string) => Promise<unknown>>> = {
  "a checkpoint": readCheckpoint,
  "a proof": readProof,
  evidence: readEvidence,
  "a participant's public part": readPart,
  "a cluster's plan": (path) => readPlan(join(path, "..")),
};

describe("an error about a file", () => {
  let directory: string;

  before(() => (directory = mkdtempSync(join(tmpdir(), "thsm-errors-"))));
  after(() => rmSync(directory, { recursive: true }));

  for (const [what, read] of Object.entries(readers)) {
    it(`describes the problem with ${what}, without the underlying error's code`, async () => {
      const path = join(directory, "plan.toml");
      writeFileSync(path, "[strange]\n");
      const { message, cause } = await rejection(read(path), HsmError);
      expect(cause).to.be.instanceOf(HsmError);
      expect(message).to.contain((cause as HsmError).message);
      expect(message).to.not.contain("ERR_");
    });
  }
});

describe("the text of an error", () => {
  it("does not repeat the code of a nested error", () => {
    const quoting = readdirSync("src", { recursive: true, encoding: "utf8" })
      .filter((file) => file.endsWith(".ts"))
      .filter((file) =>
        /new \w*Error\([^;]*describeError\(/.test(readFileSync(join("src", file), "utf8")),
      );
    expect(quoting).to.deep.equal([]);
  });
});
