/**
 * @module Makes Node.js 20 optimize a function only after thirty times as much use. A test's programs live for seconds, and
 * otherwise spend a sixth of their CPU time on compiling code that they hardly run again. `hooks.ts` preloads a copy of this
 * file, so it imports nothing.
 */

/** After the change of any V8 flag, Node.js compiles its own modules from source. By this time, a program has loaded them. */
const loadedAfterMs = 1000;

const isProgram = /\/(thsm(-\w+)?|command-host)(\.js)?$/.test(process.argv[1] ?? "");
// Newer releases lack the flag.
if (isProgram && process.version.startsWith("v20.")) {
  setTimeout(() => {
    process.getBuiltinModule("node:v8").setFlagsFromString("--interrupt-budget=2000000");
  }, loadedAfterMs).unref();
}
