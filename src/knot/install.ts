/** @module Writes a signer's files beside knot.conf. If Knot or the service would not accept them, it puts the former ones back. */
import { existsSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { HsmError } from "../base/errors.js";
import { readIfPresent, writeFileDurably } from "../identity/secret-file.js";
import { byDirectoryOwner, chown, mkdir, rm } from "../base/process/files.js";
import { currentUser, userNamed } from "../base/process/users.js";
import { Control, runTool, textOf } from "./control.js";
import { signerConfig, type Layout } from "./generate.js";
import { KnotSettings } from "./settings.js";
import { directoryIn, setupIn } from "./setup.js";
import { startFaults } from "./supported.js";

const ownFile = "thsm.conf";
/** Debian's knot.conf has this log, which would get a line for each of the service's commands. */
const noisyLog = /^( +)- target: syslog\n +any: info$/m;
const quietLog = "$1- target: syslog\n$1  server: info\n$1  zone: info\n$1  control: critical";
const firstConfig = "server:\n  rundir: /run/knot\nlog:\n  - target: syslog\n    any: info\n";

export interface Installation {
  readonly file: string;
  readonly hasChanged: boolean;
}

/** @throws HsmError `ERR_INVALID_CONFIG`, `ERR_NAME_SERVER` */
export async function installSigner(layout: Layout, configFile: string): Promise<Installation> {
  const file = join(dirname(configFile), ownFile);
  const [main, own] = await Promise.all(
    [configFile, file].map(async (one) => (await readIfPresent(one))?.toString()),
  );
  const [, parity] = /serial-modulo: ([01])/.exec(own ?? "") ?? [];
  if (parity !== undefined && parity !== (layout.second ? "1" : "0"))
    throw new HsmError(
      "ERR_INVALID_CONFIG",
      `this is the ${layout.second ? "first signer: remove" : "second signer: add"} --second`,
    );
  const text = signerConfig(
    { ...layout, hasLargeZone: hasLargeZone(layout) },
    await checkedRelease(layout),
    own,
  );
  await createKeys(layout, dirname(configFile));
  await byDirectoryOwner(directoryIn(layout.storage), (path) =>
    mkdir(path, { recursive: true, mode: 0o750 }).then(() => undefined),
  );

  const isIncluded = main !== undefined && /^include: .*thsm\.conf/m.test(main);
  const files = [
    { path: file, before: own, after: text },
    {
      path: configFile,
      before: main,
      after: isIncluded
        ? main
        : `include: ${ownFile}\n${(main ?? firstConfig).replace(noisyLog, quietLog)}`,
    },
  ].filter(({ before, after }) => before !== after);
  try {
    for (const { path, after } of files) await writeForKnot(path, after);
    await check(configFile);
  } catch (error) {
    for (const { path, before } of files.toReversed())
      await (before === undefined ? rm(path, { force: true }) : writeForKnot(path, before));
    throw error;
  }
  return { file, hasChanged: files.length > 0 };
}

/** Returns it as a number, such as 30406. */
async function checkedRelease({ source, secondary }: Layout): Promise<number> {
  const [name = "", ...parts] =
    /(\d+)\.(\d+)\.(\d+)/.exec(textOf("keymgr", await runTool("keymgr", ["-V"]))) ?? [];
  const release = parts.reduce((sum, part) => 100 * sum + Number(part), 0);
  // 3.5.7 accepts forged TSIG signatures.
  if (source.length + secondary.length > 0 && (release < 30_400 || release === 30_507))
    throw new HsmError(
      "ERR_NAME_SERVER",
      `a signer with a source or secondaries needs Knot 3.4 or later, except 3.5.7, but this is ${name}`,
    );
  return release;
}

async function createKeys({ source, secondary, second }: Layout, directory: string): Promise<void> {
  if (source.length + secondary.length === 0) return;
  for (const name of ["source", "signers", "secondaries"]) {
    const file = join(directory, `${name}.tsig`);
    if (existsSync(file)) continue;
    if (second)
      throw new HsmError(
        "ERR_INVALID_CONFIG",
        `copy ${file} from the first signer, with its group and mode`,
      );
    await writeForKnot(file, textOf("keymgr -t", await runTool("keymgr", ["-t", name])));
  }
}

/** Any of these files may have a secret. */
async function writeForKnot(path: string, text: string): Promise<void> {
  await writeFileDurably(path, text, 0o640);
  const group = currentUser().uid === 0 ? userNamed("knot")?.gid : undefined;
  if (group !== undefined) await chown(path, 0, group);
}

async function check(configFile: string): Promise<void> {
  const { text, errors } = await Control.ofConfig(configFile).attempt("conf-export");
  const stored = KnotSettings.exported(text);
  const faults = errors.slice(0, 1);
  if (faults.length === 0) {
    const setup = setupIn(stored);
    faults.push(
      ...setup.faults,
      ...(await startFaults(
        stored,
        setup.zones.map(({ name }) => name),
        configFile,
      )),
    );
  }
  if (faults.length > 0)
    throw new HsmError(
      "ERR_INVALID_CONFIG",
      `nothing was changed, because ${configFile} would not work with these settings: ${faults.slice(0, 5).join("; ")}`,
    );
}

/** The size of a zone at the source is unknown. With at most ten zones, a wrong guess costs little. */
function hasLargeZone({ catalog, zone: zones, source, storage }: Layout): boolean {
  const isLarge = (zone: string): boolean => {
    const file = join(storage, `${zone.toLowerCase().replace(/\.$/, "")}.zone`);
    return source.length > 0 || (existsSync(file) && statSync(file).size > 1 << 20);
  };
  return catalog.length === 0 && zones.length <= 10 && zones.some(isLarge);
}
