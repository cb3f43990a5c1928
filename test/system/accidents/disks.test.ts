/** @module Power cuts of the whole cluster on ext4 and XFS images, and full disks. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { existsSync } from "node:fs";
import { installed, need, needs, root, slow } from "../../support/needs.js";
import { Chance, seed } from "../../support/random.js";
import { run } from "../../support/run.js";
import { isSlow, runsAll } from "../../support/slow.js";

const program = fileURLToPath(new URL("disks.js", import.meta.url));
const timeoutMs = 3_600_000;

async function runIsolated(...parameters: string[]): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), "thsm-disks-"));
  try {
    // The shell is process 1, and collects the processes that lose their parent.
    const namespaces = [
      "--mount",
      "--pid",
      "--fork",
      "--kill-child",
      "--mount-proc",
      "sh",
      "-c",
      '"$@"; exit',
      "sh",
    ];
    const env = { ...process.env, TMPDIR: directory, THSM_SEED: String(seed) };
    const command = [process.execPath, "--enable-source-maps", program, ...parameters];
    const { code, text } = await run("unshare", [...namespaces, ...command], { env, timeoutMs });
    expect(code, text).to.equal(0);
    return text;
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

needs(root).describe("a cluster whose disks lose power or fill up", function () {
  this.timeout(timeoutMs + 60_000);
  const fileSystems = new Chance("file systems").shuffled(["ext4", "xfs"]);
  const [loops, cuts] = [need(existsSync("/dev/loop-control"), "loop devices"), isSlow ? 15 : 2];

  for (const fileSystem of runsAll ? fileSystems : fileSystems.slice(0, 1)) {
    needs(loops, installed("xfs_io")).it(
      `loses no key and needs no repair after ${cuts} power cuts on ${fileSystem} during signing, generation and refresh`,
      async () => {
        expect(await runIsolated("power-cuts", fileSystem, String(cuts))).to.include(
          `power cut ${cuts} `,
        );
      },
    );
  }

  needs(slow).it("recovers automatically once a full disk has space again", async () => {
    expect(await runIsolated("full-disks", isSlow ? "5" : "1")).to.include("all keys sign");
  });
});
