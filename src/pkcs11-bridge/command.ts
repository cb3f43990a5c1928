/** @module The command `thsm-pkcs11d`: the daemon behind libthsm-pkcs11.so. */
import { dirname, resolve } from "node:path";
import { Command } from "commander";
import { connect } from "../client/index.js";
import { limitHeapGrowth } from "../base/process/heap.js";
import { createLogger } from "../base/log.js";
import { softwareVersion } from "../base/package.js";
import { actingFor, pathsIn } from "../base/process/service-user.js";
import { checkDaemon, type CheckResult } from "./check.js";
import { readDaemonConfig } from "./config.js";
import { runDaemon } from "./daemon.js";
import { SavedObjects } from "./saved-objects.js";
import { inheritedSocket } from "./service-manager.js";
import { reportFailure } from "../base/process/last-failure.js";
import { omitUndefined } from "../base/util/defined-fields.js";

interface Options {
  readonly config: string;
  readonly check?: true;
  readonly json?: true;
  readonly stayUnlocked?: boolean;
}

const help = `
For the settings, see man thsm-pkcs11d.toml, or docs/reference/configuration.md.
With systemd socket activation, the daemon uses the socket unit's socket, with its path and mode.
The daemon logs JSON lines to stderr. On SIGTERM or SIGINT, it finishes the calls in progress and exits.

Exit status:
  0  the daemon stopped normally, or --check found no problem
  1  usage error
  2  an error occurred (printed to stderr with its code), or --check found a problem

Example:
  thsm-pkcs11d --check && systemctl enable --now thsm-pkcs11d.socket
`;

async function serve({ config: path, stayUnlocked = false }: Options): Promise<void> {
  const config = await readDaemonConfig(path);
  const { keepDestroyedDays, refreshDays, metrics } = config;
  const inherited = inheritedSocket();
  const clientConfig = resolve(dirname(path), config.client);
  const log = createLogger("thsm-pkcs11d", config.logLevel);
  const stop = new AbortController();
  for (const name of ["SIGTERM", "SIGINT"] as const) process.once(name, () => stop.abort());
  await runDaemon({
    socketPath: config.socket,
    socketMode: Number.parseInt(config.socketMode, 8),
    peers: config.peers,
    maxConnections: config.maxConnections,
    maxConnectionsPerApplication: config.maxConnectionsPerApplication,
    maxConnectionsPerUser: config.maxConnectionsPerUser,
    allowSha1: config.allowSha1,
    allowImport: config.allowImport,
    stayUnlocked: config.stayUnlocked ?? stayUnlocked,
    ...omitUndefined({ keepDestroyedDays, refreshDays, inherited, metrics }),
    savedObjects: await SavedObjects.of(clientConfig, log),
    log,
    signal: stop.signal,
    connect: () => connect({ configFile: clientConfig, log, followsReplacements: true }),
  });
}

async function check({ config, json }: Options): Promise<void> {
  const results: CheckResult[] = [];
  for await (const result of checkDaemon(config)) {
    results.push(result);
    const { what, isGood, text } = result;
    const line = `${isGood ? "good" : "BAD "}  ${what.padEnd(14)}${text}\n`;
    if (json !== true) process.stdout.write(line);
  }
  if (json === true) process.stdout.write(`${JSON.stringify(results)}\n`);
  if (!results.every(({ isGood }) => isGood)) process.exitCode = 2;
}

// The index of 20,000 keys is large. A lower value saves more memory, but makes searches cost half as much again.
limitHeapGrowth(35);
const program = new Command("thsm-pkcs11d")
  .description("the daemon that connects the PKCS#11 module on this host to the cluster")
  .option("--config <file>", "path of the configuration file", "/etc/thsm/pkcs11d.toml")
  .option(
    "--check",
    "check the configuration, files, socket, logins, NATS, tokens and keys, then exit",
  )
  .option("--json", "print the results of --check as JSON")
  .version(softwareVersion, "-V, --version", "show the version and commit")
  .option("--stay-unlocked", "make true the default of the setting stayUnlocked")
  .addHelpText("after", help)
  .action(async (options: Options) => {
    if (options.json && !options.check) {
      process.stderr.write("warning: --json has no effect without --check\n");
    }
    try {
      actingFor(options.config);
      for (const client of pathsIn(options.config, "client")) actingFor(client);
      await (options.check ? check(options) : serve(options));
    } catch (error) {
      process.exitCode = reportFailure("thsm-pkcs11d", error);
    }
  });
await program.parseAsync();
