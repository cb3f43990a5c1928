/** @module `thsm knot`: the takeover between two Knot signers, and the service beside Knot. */
import { lstatSync, statSync } from "node:fs";
import { dirname } from "node:path";
import { HsmError, reasonOf } from "../base/errors.js";
import { Failover } from "../knot/failover.js";
import { hasProblem, readReport, watchUnit } from "../knot/report.js";
import { parentDelaySeconds } from "../knot/running.js";
import { shredKeyFiles, surveyKeyFiles } from "../knot/shred.js";
import type { Job } from "../health/jobs/jobs.js";
import { Control } from "../knot/control.js";
import { Signer, type KnotPaths } from "../knot/signer.js";
import { Takeover, type TakeoverResult } from "../knot/takeover.js";
import { Watch } from "../knot/watch.js";
import { createLogger } from "../base/log.js";
import { chosenConfig } from "../admin/member-config.js";
import { actingUser, asUserFor } from "../base/process/service-user.js";
import { becomeUser, userWith } from "../base/process/users.js";
import { counted } from "../base/util/format.js";
import { alignColumns } from "../base/util/columns.js";
import { stampOf } from "../base/util/file-stamp.js";
import { groupKeys, listText } from "../base/util/key-groups.js";
import { oneLine } from "../base/util/one-line.js";
import { collect } from "./parse.js";
import { command, type GlobalOptions, type Group, type Result } from "./row.js";
import { durationFlag } from "./flags.js";
import { knotImport, socketFlag } from "./knot-import.js";
import { knotSetup } from "./knot-setup.js";
import { untilInterrupted } from "./run.js";

const awaitedHeading =
  "KSK rollovers wait for these records (docs/guides/knot.md, “Confirm the new DS record”):";

const pathFlags = {
  ...socketFlag,
  "--knot-config <file>": { help: "Knot's configuration file", default: "/etc/knot/knot.conf" },
};

const takeover = command({
  description: "make this signer the active one, unless that would break a zone",
  flags: {
    ...pathFlags,
    "--dry-run": "bring this signer up to date and compare, but do not take over",
    "--without <remote>": {
      help: "do not ask this secondary, parent or source, named by its id in knot.conf (repeatable)",
      parse: collect,
    },
    "--except <zone>": { help: "leave this zone out (repeatable)", parse: collect },
    "--adopt-keys": {
      help: "if this signer has missed a change of keys, use the keys that the secondaries publish",
      conflicts: ["dryRun"],
    },
    "--force <zone>": {
      help: "publish this zone although its keys do not fit, which makes it bogus at some resolvers (repeatable)",
      parse: collect,
    },
    "--wait <duration>": {
      ...durationFlag("how long to wait for the secondaries", "seconds", 0.01, 86_400),
      default: 600,
    },
  },
  help: `
Run it as root on the signer that is to become active. It compares this signer's
keys with those at the secondaries and the parent, raises the serials, and lets
the secondaries transfer the zones. The other signer may be running or dead, and
becomes the standby by itself. See docs/guides/standby.md.`,
  exitCodes: {
    0: "the secondaries serve this signer's zones, or the dry run found no obstacle",
    3: "the takeover was refused, or is not complete yet",
  },
  async run(flags, context) {
    const token =
      flags.adoptKeys === true ? await askClient(context, (await jobs()).readTokenKeys) : undefined;
    becomeKnot(flags);
    const terms = { without: [], except: [], force: [], ...flags };
    const result = await new Takeover({ ...terms, token, onProgress: context.progress }).run();
    const isClean = result.obstacles.length === 0;
    return { value: { version: 1, ...result }, text: linesOf(result).map(oneLine), isClean };
  },
});

const status = command({
  description: "show this signer's role for each zone, and whether the standby is current",
  flags: pathFlags,
  help: `
Shows the last round of ${watchUnit}. docs/guides/standby.md
explains the roles.`,
  exitCodes: { 3: "that round found a problem, or later ones keep failing" },
  config: "unused",
  run: readStatus,
});

const watch = command({
  description: `repeat failed signing, and maintain this signer's role; ${watchUnit} runs this`,
  flags: {
    ...pathFlags,
    "--interval <duration>": durationFlag(
      "pause between two rounds (default: 10, or 30 if it only repeats failed signing)",
      "seconds",
      0.01,
      86_400,
    ),
    "--takeover-after <duration>": {
      ...durationFlag("how long the active signer must have failed", "seconds", 1, 86_400),
      default: 300,
    },
    "--parent-delay <duration>": {
      ...durationFlag(
        "raise a shorter parent-delay of Knot to this",
        "seconds",
        0,
        parentDelaySeconds,
      ),
      default: parentDelaySeconds,
    },
  },
  help: `
Without systemd, run it beside knotd, as Knot's user.

Example:
  runuser -u knot -- thsm knot watch`,
  config: "unused",
  async run(flags) {
    becomeKnot(flags);
    const log = createLogger("knot-watch");
    const service = new Watch(
      Object.assign(new Signer(flags), { leastParentDelay: flags.parentDelay }),
      new Failover(flags, flags.takeoverAfter, log),
      log,
    );
    await service.run(untilInterrupted(), flags.interval);
  },
});

const shred = command({
  description: "destroy the key files that the cluster has replaced",
  flags: socketFlag,
  help: `
It looks in the directory of each keystore in Knot's configuration, and destroys
all of a zone's files or none. Knot must load the zone's keys from the token.
Each key must be safe in the cluster now: all its nodes confirm their shares,
and two running machines report its backup. That backup must have passed a
rehearsal. You cannot undo this.

Example:
  thsm knot shred`,
  exitCodes: { 3: "a key file remains" },
  async run({ socket }, context) {
    context.progress("asking Knot to load its keys");
    const survey = await asUserFor(socket, [], () => surveyKeyFiles(Control.atSocket(socket)));
    context.progress("asking the nodes for their shares");
    const token = await askClient(context, (await jobs()).readSavedKeys);
    becomeKnot({ socket });
    context.progress("destroying the key files");
    const { destroyed, kept } = await shredKeyFiles(survey, token);
    const { directories } = survey;
    const reasons = Array.from(
      groupKeys(kept, ({ reason }) => reason),
      ([reason, same]) =>
        `kept ${listText([...new Set(same.map(({ name }) => name))], 5)}: ${reason}`,
    );
    const where = directories.join(" and ");
    const verdict =
      destroyed + kept.length === 0
        ? `Found no key file in ${where}. If Knot has had another keystore, put it back in the configuration, and repeat the command.`
        : `Destroyed ${counted(destroyed, "key file")} in ${where}.`;
    const caveat = "Anyone who has a copy, such as a backup of this host, can still sign.";
    const text = [...reasons, `${verdict} ${caveat}`].map(oneLine);
    const value = { version: 1, destroyed, kept, directories };
    return { value, text, isClean: kept.length === 0 };
  },
});

export const knotGroup: Group = {
  description: "set up Knot as a signer, and switch between two signers",
  commands: { setup: knotSetup, takeover, status, watch, import: knotImport, shred },
};

const jobs = () => import("../health/jobs/jobs.js");

/** Another process becomes the client's user, because this one must still become Knot's. */
async function askClient<T>(options: GlobalOptions, job: Job<string, T>): Promise<T> {
  const { runJob } = await import("../health/jobs/run-job.js");
  const configFile = chosenConfig(options);
  return await runJob(actingUser(configFile), job, configFile);
}

function linesOf({ outcome, zones, adopted, doubtful, obstacles }: TakeoverResult): string[] {
  const all = counted(zones.length, "zone");
  const headline = {
    refused: "The takeover was refused. The secondaries are not affected.",
    possible: `This signer can take over ${all}.`,
    incomplete: "The takeover has begun, but is not complete.",
    complete: `This signer is active, and the secondaries serve its ${all}.`,
  }[outcome];
  const adoption = `This signer has adopted the published keys of ${listText(adopted, 5)}`;
  const doubt = `A secondary may keep the former signer's records of ${listText(doubtful, 5)}. Run knotc zone-retransfer on each secondary.`;
  return [
    headline,
    ...(adopted.length > 0 ? [adoption] : []),
    ...(doubtful.length > 0 ? [doubt] : []),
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

async function readStatus(flags: KnotPaths): Promise<Result> {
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
  return {
    value: { version: 1, checkedAt, zones, problems },
    text: lines,
    isClean: !hasProblem(report),
  };
}

/** keymgr would leave files that Knot cannot open, and loads the modules that Knot's configuration names. */
function becomeKnot({ socket }: Pick<KnotPaths, "socket">): void {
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
