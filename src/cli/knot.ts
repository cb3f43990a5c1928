/** @module `thsm knot`: the takeover between two Knot signers, and the service beside Knot. */
import { lstatSync, statSync } from "node:fs";
import { dirname } from "node:path";
import { Option, type Command } from "commander";
import { HsmError, reasonOf } from "../errors.js";
import type { TokenKey } from "../knot/fit.js";
import { Failover } from "../knot/failover.js";
import { hasProblem, readReport, watchUnit } from "../knot/report.js";
import { Signer, type KnotPaths } from "../knot/signer.js";
import { Takeover, type TakeoverResult } from "../knot/takeover.js";
import { Watch } from "../knot/watch.js";
import { createLogger } from "../log.js";
import { chosenConfig } from "../procedures/member-config.js";
import { actingUser } from "../process/service-user.js";
import { becomeUser, userWith } from "../process/users.js";
import { counted } from "../reports/format.js";
import { alignColumns } from "../util/columns.js";
import { stampOf } from "../util/file-stamp.js";
import { groupKeys, listText } from "../util/key-groups.js";
import { oneLine } from "../util/one-line.js";
import { print, untilInterrupted, type GlobalOptions } from "./context.js";
import { addSetupCommand } from "./knot-setup.js";
import { collect } from "./parse.js";
import { addKnotImport } from "./knot-import.js";
import { showProgress } from "./progress.js";
import { durationOption } from "./spellings.js";

interface TakeoverFlags extends KnotPaths {
  readonly dryRun?: boolean;
  readonly adoptKeys?: boolean;
  readonly without?: readonly string[];
  readonly except?: readonly string[];
  readonly force?: readonly string[];
  readonly wait: number;
}

const awaitedHeading =
  "KSK rollovers wait for these records (docs/guides/knot.md, “Confirm the new DS record”):";

export function addKnotCommands(program: Command): void {
  const group = program
    .command("knot")
    .description("set up Knot as a signer, and switch between two signers");
  const command = (name: string, description: string): Command =>
    group
      .command(name)
      .description(description)
      .option("--socket <file>", "Knot's control socket", "/run/knot/knot.sock")
      .option("--knot-config <file>", "Knot's configuration file", "/etc/knot/knot.conf");

  addSetupCommand(group);

  command("takeover", "make this signer the active one, unless that would break a zone")
    .option("--dry-run", "bring this signer up to date and compare, but do not take over")
    .option(
      "--without <remote>",
      "do not ask this secondary, parent or source, named by its id in knot.conf (repeatable)",
      collect,
    )
    .option("--except <zone>", "leave this zone out (repeatable)", collect)
    .addOption(
      new Option(
        "--adopt-keys",
        "if this signer has missed a change of keys, use the keys that the secondaries publish",
      ).conflicts("dryRun"),
    )
    .option(
      "--force <zone>",
      "publish this zone although its keys do not fit, which makes it bogus at some resolvers (repeatable)",
      collect,
    )
    .addOption(
      durationOption(
        "--wait",
        "how long to wait for the secondaries",
        "seconds",
        0.01,
        86_400,
      ).default(600),
    )
    .addHelpText(
      "after",
      `
Run it as root on the signer that is to become active. It compares this signer's
keys with those at the secondaries and the parent, raises the serials, and lets
the secondaries transfer the zones. The other signer may be running or dead, and
becomes the standby by itself. See docs/guides/standby.md.

Examples:
  thsm knot takeover --dry-run
  thsm knot takeover --without secondary2

Exit codes:
  0  the secondaries serve this signer's zones, or the dry run found no obstacle
  1  usage error
  2  failure
  3  the takeover was refused, or is not complete yet`,
    )
    .action((flags: TakeoverFlags) => takeOver(program.opts(), flags));

  command("status", "show this signer's role for each zone, and whether the standby is current")
    .addHelpText(
      "after",
      `
Shows the last round of ${watchUnit}, and exits with 3 if that round
found a problem, or if later ones keep failing. docs/guides/standby.md
explains the roles.

Example:
  thsm knot status`,
    )
    .action((flags: KnotPaths) => showStatus(program.opts(), flags));

  command("watch", `repeat failed signing, and maintain this signer's role; ${watchUnit} runs this`)
    .addOption(
      durationOption(
        "--interval",
        "pause between two rounds (default: 10, or 30 if it only repeats failed signing)",
        "seconds",
        0.01,
        86_400,
      ),
    )
    .addOption(
      durationOption(
        "--takeover-after",
        "how long the active signer must have failed",
        "seconds",
        1,
        86_400,
      ).default(300),
    )
    .addHelpText(
      "after",
      `
Without systemd, run it beside knotd, as Knot's user.

Example:
  runuser -u knot -- thsm knot watch`,
    )
    .action(async (flags: KnotPaths & { interval?: number; takeoverAfter: number }) => {
      becomeKnot(flags);
      const log = createLogger("knot-watch");
      const watch = new Watch(
        new Signer(flags),
        new Failover(flags, flags.takeoverAfter, log),
        log,
      );
      await watch.run(untilInterrupted(), flags.interval);
    });

  addKnotImport(group, program);
}

async function takeOver(options: GlobalOptions, flags: TakeoverFlags): Promise<void> {
  const token = flags.adoptKeys === true ? await tokenKeys(options) : undefined;
  becomeKnot(flags);
  const progress = showProgress();
  const onProgress = (text: string): void => progress.update(text);
  const takeover = new Takeover({
    without: [],
    except: [],
    force: [],
    ...flags,
    token,
    onProgress,
  });
  const result = await takeover.run().finally(() => progress.end("ended"));
  print(options, { version: 1, ...result }, linesOf(result).map(oneLine).join("\n"));
  if (result.obstacles.length > 0) process.exitCode = 3;
}

/** Another process becomes the client's user, because this one must still become Knot's. */
async function tokenKeys(options: GlobalOptions): Promise<TokenKey[]> {
  const { readTokenKeys } = await import("../diagnosis/jobs/jobs.js");
  const { runJob } = await import("../diagnosis/jobs/run-job.js");
  const configFile = chosenConfig(options);
  return await runJob(actingUser(configFile), readTokenKeys, configFile);
}

function linesOf({ outcome, zones, adopted, obstacles }: TakeoverResult): string[] {
  const all = counted(zones.length, "zone");
  const headline = {
    refused: "The takeover was refused. The secondaries are not affected.",
    possible: `This signer can take over ${all}.`,
    incomplete: "The takeover has begun, but is not complete.",
    complete: `This signer is active, and the secondaries serve its ${all}.`,
  }[outcome];
  const adoption = `This signer has adopted the published keys of ${listText(adopted, 5)}`;
  return [
    headline,
    ...(adopted.length > 0 ? [adoption] : []),
    ...[...groupKeys(obstacles, ({ remedy }) => remedy)].flatMap(([remedy, some]) => [
      "",
      ...Array.from(
        groupKeys(some, ({ reason }) => reason),
        ([reason, same]) => {
          const names = same.flatMap(({ zone }) => zone ?? []);
          return names.length > 0 ? `${listText(names, 5)}: ${reason}` : reason;
        },
      ),
      `    ${remedy}`,
    ]),
  ];
}

async function showStatus(options: GlobalOptions, flags: KnotPaths): Promise<void> {
  becomeKnot(flags);
  const report = await readReport((await new Signer(flags).setup()).directory);
  if (report === undefined || report.stamp !== stampOf(flags.socket)) {
    const text = `the service is not running, or has no current result: try again in ten seconds, or run systemctl status ${watchUnit}`;
    throw new HsmError("ERR_NAME_SERVER", text);
  }
  const { timeMs, zones, problems } = report;
  const rows = zones.map(({ zone, role, serial, publishedSerial, rollovers, problem }) =>
    [zone, role, serial, publishedSerial, rollovers, problem].map((cell) => `${cell ?? "-"}`),
  );
  const awaited = zones.flatMap(({ awaitedDs }) => (awaitedDs ? `    ${oneLine(awaitedDs)}` : []));
  const lines = [
    ...alignColumns([["ZONE", "ROLE", "SERIAL", "PUBLISHED", "ROLLOVERS", "PROBLEM"], ...rows]),
    ...(awaited.length > 0 ? [awaitedHeading] : []),
    ...awaited,
    ...problems.map((one) => `problem: ${oneLine(one)}`),
    `checked ${Math.round((Date.now() - timeMs) / 1000)} s ago`,
  ];
  const checkedAt = new Date(timeMs).toISOString();
  print(options, { version: 1, checkedAt, zones, problems }, lines.join("\n"));
  if (hasProblem(report)) process.exitCode = 3;
}

/** keymgr would leave files that Knot cannot open, and loads the modules that Knot's configuration names. */
function becomeKnot({ socket }: KnotPaths): void {
  if (process.geteuid?.() !== 0) return;
  let owner;
  try {
    // The directory's owner could replace the socket with a link to anyone's file.
    const [directory, file] = [statSync(dirname(socket)), lstatSync(socket)];
    if (!file.isSocket()) throw new Error(`${socket} is not a socket`);
    owner = directory.uid === 0 ? file : directory;
  } catch (cause) {
    const text = `Knot has no control socket (${reasonOf(cause)}): start Knot, or use --socket`;
    throw new HsmError("ERR_NAME_SERVER", text, { cause });
  }
  if (owner.uid !== 0) becomeUser(userWith(owner.uid, owner.gid));
}
