/** @module A preload that kills its process just before or after a rename, by which every file of an agent takes effect. */
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";

let left = Number(process.env["THSM_TEST_KILL_AT"]);
const { renameSync } = fs;

function point(): void {
  if (--left === 0) process.kill(process.pid, "SIGKILL");
}

fs.renameSync = (from, to) => {
  // The number of these writes depends on timing, and no agent reads them.
  if (String(to).endsWith("agent-state.json")) return renameSync(from, to);
  point();
  renameSync(from, to);
  point();
};
fs.promises.rename = (from, to) => Promise.resolve().then(() => fs.renameSync(from, to));
syncBuiltinESMExports();
