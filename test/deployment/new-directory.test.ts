import { mkdir, mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { fillDirectory } from "../../src/deployment/new-directory.js";
import { failure } from "../support/errors.js";

describe("the creation of a cluster's directory", () => {
  let dir: string;
  beforeEach(async () => void (dir = await mkdtemp(join(tmpdir(), "thsm-new-"))));
  afterEach(() => rm(dir, { recursive: true }));

  it("leaves a directory that is not empty as it was", async () => {
    await writeFile(join(dir, "mine"), "");
    await failure(
      fillDirectory(dir, () => Promise.resolve()),
      "ERR_INVALID_ARGUMENT",
    );
    expect(await readdir(dir)).to.deep.equal(["mine"]);
  });

  it("leaves nothing behind when it fails half-way", async () => {
    const failing = fillDirectory(join(dir, "a", "b"), async () => {
      await mkdir(join(dir, "a", "b", "n1"));
      throw new Error("disk full");
    });
    expect(await failing.catch(String)).to.equal("Error: disk full");
    expect(await readdir(dir)).to.deep.equal([]);
  });
});
