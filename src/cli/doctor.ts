/**
 * `thsm doctor`: diagnoses problems on this machine and suggests a command for each.
 *
 * @module
 */
import { oneLine } from "../base/util/one-line.js";
import { printIfTerminal } from "../base/process/terminal.js";
import { examine } from "../health/host/examine.js";
import type { DoctorFinding } from "../health/host/doctor-run.js";
import { codeOf, describeError } from "../base/errors.js";
import { isUnsettled, reportSoon } from "./report-soon.js";
import { reportHost } from "../health/host-report.js";
import { command, type Result, type Row } from "./row.js";
import { warnOfUnusedFlag } from "./flag-checks.js";

export const doctorCommand: Row = command({
  description: "diagnose problems on this machine and suggest a command for each",
  args: {
    "[paths...]":
      "configuration files, or directories that contain them (default: /etc/thsm, /etc/thsm-*, /etc/nats, and those of Knot, BIND and OpenDNSSEC)",
  },
  flags: {
    "--verbose": "also list the checks that were run",
    "--pin-source <file>":
      "try a login with the PIN in this file, as the user who reads it, and use it for --sign (Knot's pin-source and pinSource in client.toml are tried anyway)",
    "--sign <key>": "make a test signature with this key; it is recorded in the audit log",
    "--module <file>": "path of the PKCS#11 module (default: the installed one)",
    "--forget-zone <zone>":
      "stop watching a zone whose keys you keep, or accept its new keys or addresses; '*' stands for all zones",
    "--report":
      "run the quick checks, and publish their findings for 'thsm status'; thsm-report.timer does this",
    "--offline":
      "with --report: announce that this host goes offline, so that nobody misses its reports",
  },
  help: `
Tries what each service on this machine has to do, as that service's user: read
its files, write its directories, and log in to each NATS server. On a name
server, it logs in to the token as Knot or OpenDNSSEC does, queries the zones,
and verifies their RRSIGs. For each server, it measures packet loss. Where a
client, an operator or an auditor is configured, it also reports every warning
of 'thsm status'.

See docs/reference/errors.md, “Doctor findings”. A note names a check that was
skipped, or an unexplained error that a service logged in the last five minutes.

Run it as root. It repairs nothing, and connects only to the cluster's own
servers, this host's DNS server, and its zones' servers. A wrong PIN is not
counted if the client's files are on this machine.
A configuration that another user can modify is checked as that user.`,
  exitCodes: {
    0: "no findings; only notes go to standard output",
    2: "no Threshold HSM configuration was found",
    3: "at least one finding",
  },
  config: "service",
  async run({ paths, ...flags }, context) {
    const named = context.config === undefined ? paths : [context.config, ...paths];
    if (flags.report === true && flags.forgetZone !== undefined)
      warnOfUnusedFlag("--forget-zone", "with --report");
    if (flags.report === true) return context.report(await publish(named, flags.offline === true));
    if (flags.offline === true) warnOfUnusedFlag("--offline", "without --report");
    const { findings, looked, notes } = await examine(named, flags);
    const seen = flags.verbose === true ? looked.map((what) => `checked: ${oneLine(what)}`) : [];
    const lines = [
      ...seen,
      ...findings.map(formatDoctorFinding),
      ...notes.map((note) => `note: ${oneLine(note)}`),
    ];
    const isClean = findings.length === 0;
    const text = lines.length > 0 ? lines : undefined;
    context.report({ value: { version: 1, findings, looked, notes }, text, isClean });
    if (isClean && context.quiet !== true) printIfTerminal("no findings");
  },
});

async function publish(named: readonly string[], isOffline: boolean): Promise<Result> {
  const publications = await reportHost(named, isOffline);
  if (named.length === 0 && isUnsettled(publications)) await reportSoon();
  const results = publications.map(({ report: { name, role, findings }, error }) => ({
    name,
    role,
    findings: findings.length,
    ...(error !== undefined && { error: describeError(error) }),
  }));
  const lines = results.map(({ name, role, findings, error }) =>
    oneLine(
      `${role} ${name}: ${error === undefined ? `reported ${findings} findings` : `could not report: ${error}`}`,
    ),
  );
  // Nobody has to act while the servers are being upgraded.
  const isLost = publications.some(
    ({ error }) => error !== undefined && codeOf(error) !== "ERR_REFUSED_BY_POLICY",
  );
  return {
    value: { version: 1, reports: results },
    text: lines.join("\n") || "found no member or server that could report: run thsm doctor",
    isClean: !isLost && results.length > 0,
  };
}

export function formatDoctorFinding({ code, text, command: remedy }: DoctorFinding): string {
  return `${code}  ${oneLine(text)}\n    ${oneLine(remedy)}`;
}
