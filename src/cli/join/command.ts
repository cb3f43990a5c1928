/** @module `thsm join`: installs or updates this machine's configuration from a bundle, and starts its services. */
import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { createInterface } from "node:readline/promises";
import { setTimeout as delay } from "node:timers/promises";
import { parseBundle, type Bundle } from "../../deployment/bundle.js";
import { HsmError } from "../../base/errors.js";
import { rosterFingerprint } from "../../identity/roster-text.js";
import { isFirstUnfinished, markerIn, writeMarker } from "../../admin/join/restart-marker.js";
import { readText, withFileName } from "../../identity/settings-file.js";
import { oneLine } from "../../base/util/one-line.js";
import { examine } from "../../health/host/examine.js";
import { printMessage } from "../../base/process/terminal.js";
import { approveCustodians } from "../../admin/join/approval.js";
import { requireSafeGrowth } from "../../admin/join/growth.js";
import { findHosts, type Host, asHost, settingsIn } from "../../admin/join/host.js";
import { install } from "../../admin/join/install.js";
import { prepareTakeover } from "../../admin/join/packaged-server.js";
import { newcomerAmong, review, type Review } from "../../admin/join/review.js";
import { reportAgain, requireServices, startServices } from "../../admin/join/services.js";
import { formatDoctorFinding } from "../doctor.js";
import { layouts } from "../../deployment/layouts.js";
import { rm } from "../../base/process/files.js";
import { normalizeFingerprint } from "../../identity/approvals.js";
import { sealNewNode } from "../node-seal.js";
import type { DoctorFinding } from "../../health/host/doctor-run.js";
import { command, type Input, type Result, type Row, type Context } from "../row.js";
import { answersYes } from "../login.js";
import { durationFlag } from "../flags.js";

const maxBundleLength = 4 << 20;
/** The time that a service gets to start before the doctor examines it. */
const startMs = 3000;
/** These findings are about this machine. The others are expected while other machines have yet to join. */
const localFinding =
  /^(FILE_|DISK_|CERTIFICATE_|SOCKET_|PROGRAM_|SETTING_|KEY_WRONG|NODE_DATA|MODULE|CLOCK_OFF)/;

const joinFlags = {
  "--code <code>": "continue without a prompt if the bundle has this code",
  "--dry-run": "only show the code and the lines to confirm, and change nothing",
  "--settings":
    "also replace this host's [keys], deletion delay and NATS addresses; on a node, approve the custodians that the bundle proposes",
  "--discard-rosters":
    "accept a change by hand that discards rosters of this host; this can lose keys",
  "--wait <duration>": {
    ...durationFlag("how long a new host waits for the approvals", "minutes", 0, 99_999),
    default: 60,
  },
  "--no-seal": "do not seal a new node with this machine's TPM",
  "--recovery-out <file>":
    "write that node's recovery passphrase to this file in /dev/shm, instead of showing it",
  "--no-services": "only write the files, as the calling user",
  "--dir <dir>": "the directory from 'thsm enroll' (default: all usual ones)",
  "--state <dir>": "with --no-services: the directory for data (default: in /var/lib)",
} as const;
type JoinFlags = Input<typeof joinFlags>;

export const joinCommand: Row = command({
  description:
    "install or update this machine's configuration from a bundle, and start its services",
  args: { "<bundle>": "cluster.bundle from the admin workstation, or - to paste or pipe it" },
  flags: joinFlags,
  help: `
Run this as root, after 'thsm enroll'. At an installation, all administrators
compare the code that the command shows. On a host that joins later, read the
code to the node administrators. Never pass it through the workstation.

You can repeat the command at any time. On an installed host, it keeps the local
settings, never returns to an earlier roster, and asks before it accepts
anything that the nodes have not approved. It restarts the service if a change
needs that, so run it on one machine at a time.

The command writes a missing configuration file again, with the defaults of a
new host, and names it. You must then restore your own settings in that file.`,
  exitCodes: { 3: "the doctor found problems" },
  config: "unused",
  async run({ bundle: source, ...given }, context) {
    const bundle = parseBundle(await readBundle(source), source === "-" ? "the input" : source);
    const flags = given.state ? { ...given, state: resolve(given.state) } : given;
    const hosts = await findHosts(flags.dir && resolve(flags.dir), flags.state);
    // At an installation, NATS may not run yet, and no earlier report exists.
    const installed = hosts.filter(({ dir }) => existsSync(join(dir, "cluster.toml")));
    const newcomer = await newcomerAmong(hosts, bundle);
    if (flags.dryRun === true) return await preview(hosts, bundle, flags, newcomer?.host);
    if (newcomer !== undefined) await confirm(newcomer.host, newcomer.review, flags.code);
    else if (hosts.length > 1)
      printMessage(
        `This machine is ${hosts.map(({ role, name }) => `${role} ${name}`).join(" and ")}. A confirmation covers each role that has the same lines.`,
      );
    const joined = [];
    const confirmed = new Set<string>();
    for (const host of hosts) {
      const isCovered =
        newcomer !== undefined && (host === newcomer.host || host.role === "server");
      joined.push(await joinAs(context, host, bundle, flags, isCovered, confirmed));
    }
    if (!flags.services) return describeMachine(joined, []);
    await delay(startMs);
    const dirs = hosts.map(({ dir }) => dir);
    const { findings } = await examine(dirs, {});
    await reportAgain(installed);
    return describeMachine(joined, findings);
  },
});

function describeMachine(joined: readonly Joined[], findings: readonly DoctorFinding[]): Result {
  const local = findings.filter(({ code }) => localFinding.test(code));
  const others = new Set(findings.flatMap((one) => (local.includes(one) ? [] : one.code)));
  // The other machines' reports may be older than this command.
  const failing = [...others].filter((code) => code !== "STATUS");
  const newest = Math.max(...joined.map(({ roster }) => roster));
  const text = [
    ...joined.map((one) => describeJoined(one, newest)),
    ...local.map(formatDoctorFinding),
  ];
  if (failing.length > 0)
    text.push(
      `note: these checks may fail until all machines have joined: ${failing.join(", ")}. Run thsm doctor here then`,
    );
  if (others.size > 0)
    text.push("note: run thsm status a minute after the last machine has joined");
  const changed = joined.some((one) => one.changed);
  return { value: { changed, joined, findings }, text, isClean: local.length === 0 };
}

/** The code in the result is the one that `--code` needs. A `newcomer`'s code covers the machine's NATS server. */
async function preview(
  hosts: readonly Host[],
  bundle: Bundle,
  flags: JoinFlags,
  newcomer: Host | undefined,
): Promise<Result> {
  const shown: (Pick<Host, "role" | "name"> & Pick<Review, "lines" | "code">)[] = [];
  const texts: string[] = [];
  for (const host of hosts) {
    const reviewed = await asHost(host.dir, () => review(host, bundle, flags));
    if (newcomer !== undefined && host.role === "server" && reviewed.isFresh) continue;
    shown.push({ role: host.role, name: host.name, lines: reviewed.lines, code: reviewed.code });
    texts.push(describeReview(host, reviewed));
  }
  const first = shown.find(
    ({ name, lines }) => name === (newcomer?.name ?? name) && lines.length > 0,
  );
  return { value: { changed: false, code: (first ?? shown[0])?.code, hosts: shown }, text: texts };
}

function describeReview({ role, name }: Host, { lines, code, local }: Review): string {
  return [
    `${role} ${name} in the cluster ${local.name}:`,
    ...lines.map((line) => `  ${oneLine(line)}`),
    `code: ${code}`,
  ].join("\n");
}

interface Joined extends Pick<Host, "role" | "name" | "dir"> {
  readonly changed: boolean;
  readonly roster: number;
  readonly fingerprint: string;
  readonly units: readonly string[];
}

/** A server starts before the nodes approve the roster that admits the node beside it. */
function describeJoined(
  { role, name, roster, fingerprint, units }: Joined,
  newest: number,
): string {
  const state =
    role === "server" && roster < newest
      ? `gets roster ${newest} from its agent`
      : `has roster ${roster}, fingerprint ${fingerprint}`;
  return `${role} ${name} ${state}${units.length > 0 ? `; started ${units.join(", ")}` : ""}`;
}

/**
 * `isCovered`: the administrator has confirmed a code that suffices for a first installation of this host.
 * `confirmed` has what they have confirmed for this machine's other roles.
 */
async function joinAs(
  context: Context,
  host: Host,
  bundle: Bundle,
  flags: JoinFlags,
  isCovered: boolean,
  confirmed: Set<string>,
): Promise<Joined> {
  const { role, name, dir } = host;
  if (flags.services) await requireServices(host, flags.state);
  // A repetition after a crash would find nothing new, and would not restart the service.
  const marker = markerIn(dir);
  const { roster, isFresh, approves, hasWritten } = await asHost(dir, async () => {
    const reviewed = await review(host, bundle, flags);
    const isFirst = reviewed.isFresh || (await isFirstUnfinished(dir));
    if (reviewed.lines.length > 0 && !(isCovered && isFirst)) {
      const { code, lines, ownLines = [] } = reviewed;
      if (!confirmed.has([code, ...lines].join("\n"))) await confirm(host, reviewed, flags.code);
      confirmed.add([code, ...lines.filter((line) => !ownLines.includes(line))].join("\n"));
      // A copy of the streams may have ended while the prompt waited.
      if (role === "server") await requireSafeGrowth(host, bundle);
    }
    const before = await settingsIn(dir);
    const isPackaged = role === "server" && flags.services;
    const startsSyncing =
      isPackaged && (await prepareTakeover(host, bundle, reviewed.local.servers, flags.settings));
    if (startsSyncing)
      printMessage("turning on syncAlways, which the packaged nats-server supports");
    if (reviewed.needsRestart || startsSyncing) await writeMarker(dir, isFirst);
    const options = { ...flags, startsSyncing };
    const newest = await install(host, bundle, reviewed, options);
    const differs = reviewed.certificates.files.size > 0 || before !== (await settingsIn(dir));
    return { ...reviewed, roster: newest, hasWritten: differs };
  });
  if (approves !== undefined) await approveCustodians(host, approves);
  if (role === "node" && flags.services && flags.seal)
    await sealNewNode(context, flags.recoveryOut);
  const restarts = existsSync(marker);
  const hasStarted = flags.services && (await startServices(host, restarts));
  if (!flags.services && restarts && !isFresh) printMessage(`restart the services of ${name}`);
  await asHost(dir, () => rm(marker, { force: true }));
  return {
    role,
    name,
    dir,
    changed: hasWritten || restarts || hasStarted,
    roster: roster.version,
    fingerprint: rosterFingerprint(roster),
    units: flags.services ? layouts[role].units : [],
  };
}

async function confirm(host: Host, reviewed: Review, given: string | undefined): Promise<void> {
  const { code, admission } = reviewed;
  printMessage(describeReview(host, reviewed));
  if (given !== undefined && normalizeFingerprint(given) === normalizeFingerprint(code)) return;
  const task =
    admission === undefined
      ? "Check every line, and compare the code with the other administrators, never through the workstation."
      : "Read the code to the node administrators, never through the workstation. Continue once thsm node approve has accepted it.";
  if (given === undefined && (await answersYes(`${task}\nType "yes" to continue: `))) return;
  const reason =
    given === undefined
      ? `${task} Then answer "yes" on a terminal, or specify --code`
      : "This bundle has another code than --code. It may be outdated or forged";
  throw new HsmError("ERR_INVALID_ARGUMENT", `nothing was changed. ${reason}`);
}

/** A pasted bundle ends with its last line, so that the terminal stays open for the confirmation. */
async function readBundle(source: string): Promise<string> {
  if (source !== "-") return await withFileName(source, () => readText(source));
  if (process.stdin.isTTY) printMessage("Paste the bundle:");
  const lines = createInterface({ input: process.stdin, terminal: process.stdin.isTTY });
  let [text, depth] = ["", 0];
  for await (const line of lines) {
    text += `${line}\n`;
    depth += line.split("{").length - line.split("}").length;
    if ((depth <= 0 && line.includes("}")) || text.length > maxBundleLength) break;
  }
  lines.close();
  return text.trim();
}
