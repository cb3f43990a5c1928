/** @module Writes the man pages and the completion scripts to dist/share, in the layout of /usr/share. */
import { mkdir, rm, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { allOf, readCommands, readDaemons } from "./commands.js";
import { bashCompletion, zshCompletion } from "./completion.js";
import { readConfigurationFiles } from "./configuration.js";
import { commandPage, daemonPage, filePage, pageNameOf } from "./man.js";

const share = fileURLToPath(new URL("../../share", import.meta.url));
const program = await readCommands();
const files = new Map([
  ["bash-completion/completions/thsm", bashCompletion(program)],
  ["zsh/vendor-completions/_thsm", zshCompletion(program)],
]);
for (const one of allOf(program)) files.set(`man/man1/${pageNameOf(one)}.1`, commandPage(one));
for (const one of readConfigurationFiles()) files.set(`man/man5/thsm-${one.name}.5`, filePage(one));
for (const one of readDaemons()) files.set(`man/man8/${one.name}.8`, daemonPage(one));

await rm(share, { recursive: true, force: true });
for (const [name, text] of files) {
  await mkdir(dirname(join(share, name)), { recursive: true });
  await writeFile(join(share, name), text);
}
