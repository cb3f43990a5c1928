import { existsSync, renameSync } from "node:fs";
import { mkdtemp, readdir, readFile, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { lockDirectory } from "../../src/identity/process-lock.js";
import { eraseDrafts, eraseOrphanedDrafts, nameDraft } from "../../src/identity/secret-file.js";
import { succeed } from "../support/run.js";

describe("the erasure of temporary files", () => {
  let dir: string, file: string, draft: string;
  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), "thsm-drafts-"));
    file = join(dir, "keys.snapshot");
    draft = `${file}.0a1b.tmp`;
  });
  afterEach(() => rm(dir, { recursive: true }));

  /** Runs `rival` at each step of an erasure in turn. */
  async function race(rival: () => unknown): Promise<void> {
    for (let steps = 0; steps < 12; steps++) {
      await Promise.all([file, draft].map((path) => writeFile(path, "content")));
      const later = async (): Promise<void> => {
        for (let i = 0; i < steps; i++) await stat(dir);
        await rival();
      };
      await Promise.all([eraseDrafts(dir), later()]);
      expect(await readFile(file, "utf8")).to.equal("content");
      expect(await readdir(dir)).to.deep.equal(["keys.snapshot"]);
    }
  }

  it("never damages a file that its writer has just renamed into place", () =>
    race(() => {
      try {
        renameSync(draft, file);
      } catch {
        expect(existsSync(draft)).to.equal(false);
      }
    }));

  it("succeeds while another erasure runs concurrently", () => race(() => eraseDrafts(dir)));

  it("can be limited to those of processes that have ended in this container", async () => {
    const module = new URL("../../src/identity/drafts.js", import.meta.url).href;
    const script = `console.log((await import("${module}")).draftTag())`;
    const ended = (
      await succeed(process.execPath, ["--input-type=module", "-e", script])
    ).text.trim();
    const kept = [draft, nameDraft(file), `${file}.00000001${ended.slice(8)}.tmp`];
    for (const path of [...kept, `${file}.${ended}.tmp`, join(dir, `.lock-${ended}`)])
      await writeFile(path, "content");
    await eraseOrphanedDrafts(dir);
    await (
      await lockDirectory(dir)
    )();
    const left = (await readdir(dir)).map((name) => join(dir, name));
    expect(left).to.have.members([...kept, join(dir, "lock.1")]);
  });
});
