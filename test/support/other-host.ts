/** @module Preloaded into a program, which then reports as if it ran on the machine that the query names. */
import { syncBuiltinESMExports } from "node:module";
import os from "node:os";

os.hostname = () => new URL(import.meta.url).search.slice(1);
syncBuiltinESMExports();
