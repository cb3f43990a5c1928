/**
 * @module A node on a machine whose arithmetic is wrong: `--import` it with `?fault=NAME`. NAME is a curve on which the addon
 * fails, or `openssl` for a build that refuses to exponentiate.
 */
import { DiffieHellman } from "node:crypto";
import { loadElliptic, Status } from "../../src/base/native/elliptic.js";

const fault = new URL(import.meta.url).searchParams.get("fault");
const addon = loadElliptic()!;
const run = addon.run.bind(addon);

addon.run = (...call) => (call[1] === fault ? Status.failed : run(...call));
if (fault === "openssl") {
  DiffieHellman.prototype.setPrivateKey = () => {
    throw new Error("unsupported in FIPS mode");
  };
}
