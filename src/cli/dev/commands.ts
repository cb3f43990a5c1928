/** @module `thsm dev …`: a whole cluster on one machine, for trying and testing. */
import { once } from "node:events";
import type { Command } from "commander";
import { print, say, type GlobalOptions } from "../context.js";
import { destroyDelayOption } from "../parse.js";
import { chooseThreshold, withParties, type PartiesFlags } from "../parties.js";
import {
  bringUp,
  killNode,
  startOneNode,
  stopNode,
  takeDown,
  waitForNode,
  type DevEnvironment,
} from "./cluster.js";

const defaultDir = "./thsm-dev";

interface UpFlags extends PartiesFlags {
  readonly dir: string;
  readonly token: string;
  readonly destroyDelay: number;
  readonly detach?: boolean;
}

export function addDevCommands(program: Command): void {
  const dev = program.command("dev").description("a whole cluster on this machine, for trying it");
  const dirFlag = [
    "--dir <dir>",
    "the cluster's directory",
    process.env["THSM_DIR"] ?? defaultDir,
  ] as const;

  withParties(dev.command("up"))
    .description("start NATS, the nodes and the PKCS#11 daemon; again: start what does not run")
    .option(...dirFlag)
    .option("--token <name>", "name of the token", "dns")
    .addOption(destroyDelayOption(0))
    .option("--detach", "return when all is up, instead of staying until Ctrl-C")
    .addHelpText(
      "after",
      '\nPrints shell lines that tell programs where everything is:\n  eval "$(thsm dev up --detach)"',
    )
    .action(async (flags: UpFlags) => {
      const { dir, parties, token, destroyDelay: destroyDelayDays } = flags;
      const threshold = chooseThreshold(flags);
      let environment;
      try {
        environment = await bringUp({
          dir,
          parties,
          threshold,
          token,
          destroyDelayDays,
          onStep: say,
        });
      } catch (error) {
        await takeDown(dir);
        throw error;
      }
      print(program.opts<GlobalOptions>(), environment, exportLines(environment));
      if (flags.detach === true) return;
      say("up; Ctrl-C ends it");
      const held = setInterval(() => undefined, 60_000);
      await Promise.race([once(process, "SIGINT"), once(process, "SIGTERM")]);
      clearInterval(held);
      await takeDown(dir);
    });

  dev
    .command("down")
    .description("stop everything that `up` started; files stay")
    .option(...dirFlag)
    .action(async ({ dir }: { dir: string }) => {
      const stopped = await takeDown(dir);
      const text = stopped.length === 0 ? "nothing runs there" : `stopped ${stopped.join(", ")}`;
      print(program.opts<GlobalOptions>(), { stopped }, text);
    });

  dev
    .command("stop-node")
    .description("stop one node")
    .argument("<node>", "its number, or its name", parseNode)
    .option(...dirFlag)
    .action(async (node: string, { dir }: { dir: string }) => {
      const wasRunning = await stopNode(dir, node);
      const text = wasRunning ? `stopped ${node}` : `${node} did not run`;
      print(program.opts<GlobalOptions>(), { node, wasRunning }, text);
    });

  dev
    .command("kill-node")
    .description("end one node without warning, as a crash does")
    .argument("<node>", "its number, or its name", parseNode)
    .option(...dirFlag)
    .action(async (node: string, { dir }: { dir: string }) => {
      const wasRunning = await killNode(dir, node);
      const text = wasRunning ? `killed ${node}` : `${node} did not run`;
      print(program.opts<GlobalOptions>(), { node, wasRunning }, text);
    });

  dev
    .command("start-node")
    .description("start one node again")
    .argument("<node>", "its number, or its name", parseNode)
    .option(...dirFlag)
    .action(async (node: string, { dir }: { dir: string }) => {
      await startOneNode(dir, node);
      await waitForNode(dir, node);
      print(program.opts<GlobalOptions>(), { node }, `started ${node}`);
    });
}

function exportLines(environment: DevEnvironment): string {
  return Object.entries(environment)
    .map(([name, value]) => `export ${name}='${value.replaceAll("'", String.raw`'\''`)}'`)
    .join("\n");
}

function parseNode(text: string): string {
  return /^\d+$/.test(text) ? `n${text}` : text;
}
