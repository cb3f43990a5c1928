/** @module The recommended cluster with many P-256 keys that its nodes have generated. Each run starts from a saved copy. */
import { existsSync } from "node:fs";
import { mkdir } from "node:fs/promises";
import { developmentLimits } from "../../src/streams/layout/settings.js";
import { succeed } from "../../test/support/run.js";
import type { Build } from "../faults/build.js";
import { BenchCluster, removeAtExit } from "./bench-cluster.js";
import { note } from "./command-line.js";
import { Application } from "./key-calls.js";

const callers = 4;
const keysPerNote = 20;
/** Twice what a key takes in THSM_KEY. */
const bytesPerKey = 45_000;
/** Room for the keys that the measurements add. */
const spareKeys = 10_000;

/** The cluster runs in `dir`. The copy is beside it, and is created first if it is missing. */
export async function startLived(build: Build, live: number, dir: string): Promise<BenchCluster> {
  const keyBytes = developmentLimits.keys + (live + spareKeys) * bytesPerKey;
  const [room, saved] = [{ signatures: 0, keyBytes }, `${dir}.saved`];
  if (existsSync(dir))
    throw new Error(
      `another run uses ${dir}: wait for it, or remove the directory if that run was killed`,
    );
  await mkdir(dir, { recursive: true, mode: 0o700 });
  removeAtExit(dir);
  if (!existsSync(saved)) await fill(await BenchCluster.start(build, room, dir), live, saved);
  await succeed("cp", ["--archive", "--no-target-directory", saved, dir]);
  return await BenchCluster.start(build, room, dir);
}

async function fill(cluster: BenchCluster, live: number, saved: string): Promise<void> {
  try {
    const application = await Application.start(cluster);
    const beganMs = performance.now();
    for (let done = 0; done < live;) {
      const threads = Math.min(callers, live - done);
      done += await application.call({ action: "generate", first: done, threads });
      if (done % keysPerNote > 0 && done < live) continue;
      const leftSeconds = (((performance.now() - beganMs) / done) * (live - done)) / 1000;
      note(`generated ${done} of ${live} keys, about ${leftSeconds.toFixed(0)} s left`);
    }
    await application.stop();
    await cluster.save(saved);
  } finally {
    await cluster.close();
  }
}
