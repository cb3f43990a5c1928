/** @module The command line of `thsm-agent`. */
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { describeError } from "../base/errors.js";
import { createLogger } from "../base/log.js";
import { softwareVersion } from "../base/package.js";
import { actingFor } from "../base/process/service-user.js";

const help = `usage: thsm-agent [--config FILE] [--supervise]

Maintains the NATS server on this machine: its server.conf, its certificates, the
streams and the nodes' consumers. Run it as the server's user. Signing needs it
only if the server's store is damaged. thsm join installs it, and thsm agent set
changes its settings.

  --config FILE  agent.toml (default: /etc/nats/agent.toml)
  --supervise    also run nats-server, and exit when it does, unless it is
                 isolated for a repair; for containers
  --version      show the version and commit

$THSM_NATS_SERVER names the nats-server program. The agent logs JSON lines to stderr.
exit status: 0 stopped normally, 1 usage error, 2 other error (printed to stderr with its code).
`;

// An unexpected error ends the process, which is safe at any point.
process.on("uncaughtException", (error) => process.exit(report(error)));
process.exit(await main().catch(report));

async function main(): Promise<number> {
  let values;
  try {
    ({ values } = parseArgs({
      options: {
        config: { type: "string", default: "/etc/nats/agent.toml" },
        supervise: { type: "boolean", default: false },
        version: { type: "boolean", short: "V", default: false },
        help: { type: "boolean", short: "h", default: false },
      },
    }));
  } catch (error) {
    process.stderr.write(`thsm-agent: ${describeError(error)}\n\n${help}`);
    return 1;
  }
  if (values.help || values.version) {
    process.stdout.write(values.help ? help : `${softwareVersion}\n`);
    return 0;
  }
  const stopping = new AbortController();
  for (const name of ["SIGTERM", "SIGINT"]) process.on(name, () => stopping.abort());
  const run = values.supervise
    ? (await import("./supervise.js")).supervise
    : (await import("./agent.js")).runAgent;
  // The modules are loaded by now, because the server's user may be unable to read them.
  await run(actingFor(resolve(values.config)), createLogger("thsm-agent"), stopping.signal);
  return 0;
}

function report(error: unknown): number {
  process.stderr.write(`thsm-agent: ${describeError(error)}\n`);
  return 2;
}
