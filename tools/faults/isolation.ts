/**
 * @module Runs a program in its own network, mount and PID namespaces, so that nothing remains after it exits or is
 * killed. Users other than root need user namespaces.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { run } from "../../test/support/run.js";

const own = ["--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "--net"];
// The shell stays the first process, which has to bury those that lost their parents; Node.js does not.
const first = ["sh", "-c", '"$0" "$@"; exit $?'];
/** What the network needs; each step fails where something is missing or forbidden. */
const probe =
  "mount -t tmpfs tmpfs /run && mkdir /run/netns && ip netns add probe && ip link add probe type bridge && " +
  "nft 'add table bridge probe; add chain bridge probe c { type filter hook forward priority 0; }'";

function unshare(...command: string[]): string[] {
  const asRoot = process.getuid?.() === 0 ? [] : ["--user", "--map-root-user"];
  return [...asRoot, ...own, ...first, ...command];
}

/** Why no program can have them here; undefined when it can. */
export async function whyNotIsolated(): Promise<string | undefined> {
  try {
    const { code, text } = await run("unshare", unshare("sh", "-c", probe), { timeoutMs: 20_000 });
    return code === 0 ? undefined : text.trim().split("\n").at(-1);
  } catch (error) {
    return String(error);
  }
}

/** Runs a module of Node.js, and returns its exit code. The module must exit when its standard input ends. */
export async function runToTheEnd(
  isIsolated: boolean,
  parameters: readonly string[],
  env: NodeJS.ProcessEnv,
): Promise<number> {
  const command = [process.execPath, "--enable-source-maps", ...parameters];
  const [program = "", ...rest] = isIsolated ? ["unshare", ...unshare(...command)] : command;
  const child = spawn(program, rest, { env, stdio: ["pipe", "inherit", "inherit"] });
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"])
    process.once(signal, () => child.stdin.end());
  const [code] = (await once(child, "exit")) as [number | null];
  return code ?? 1;
}
