/** @module What the node administrators and the custodians do when someone asks them. */
import type { Changes } from "../../support/manual.js";
import { workstation, type Site } from "./site.js";
import type { Replies, Terminal } from "./terminal.js";

export const yes: Replies = [[/ype "yes".*: $/, "yes"]];

/** Without `--confirm` and a terminal, the command approves nothing, but shows whether the request has arrived. */
function awaitRequest(site: Site, node: string, kind: string, code: string): Promise<void> {
  const probe = `thsm node approve --kind ${kind} --code '${code}' --allow-dealer </dev/null 2>&1`;
  return site.hosts.until(node, `${probe} | grep 'read the change'`);
}

export async function approveChange(
  site: Site,
  nodes: readonly string[],
  code: string,
): Promise<void> {
  const section = site.section("operate/members", "Approve a change");
  const replies: Replies = [[/only list the change: $/, code], ...yes, [/skip it: $/, ""]];
  await Promise.all(
    nodes.map(async (node) => {
      await awaitRequest(site, node, "roster", code);
      await site.run(node, section.command("thsm node approve"), replies);
    }),
  );
}

/** Proposes a change that adds no host, and has it approved. Returns the workstation's terminal. */
export async function propose(
  site: Site,
  command: string,
  nodes: readonly string[],
): Promise<Terminal> {
  const change = site.start(workstation, command);
  await approveChange(site, nodes, await change.shows(/type the code ([\da-z -]+)[.\n]/i));
  return change;
}

/** Runs a command that redeals keys, and has it approved. */
export async function redeal(
  site: Site,
  command: string,
  nodes: readonly string[],
  client = "alice",
): Promise<void> {
  const section = site.section("keys/keys", "Approve a redeal").skip("thsm node reject");
  const request = site.start(client, command);
  const code = await request.shows(/^fingerprint for .*: (.*)\n/m);
  await Promise.all(
    nodes.map(async (node) => {
      await awaitRequest(site, node, "redeal", code);
      await site.run(node, section.command("thsm node approve"), [[/skip it: $/, code]]);
    }),
  );
  await request.ends();
}

/** Runs a custodian's command on the custodians' machine, with their own key file. */
export function asCustodian(
  site: Site,
  name: string,
  command: (changes: Changes) => string,
  replies: Replies = [],
): Promise<string> {
  const line = command({ "/media/anna/anna": `/media/${name}/${name}` });
  return site.run(`${name}@home`, line, [
    [/passphrase for .*: $/, site.paper.get(name)!],
    ...replies,
  ]);
}

/** Runs a restore or a rehearsal, which the custodians answer. Returns its screen. */
export async function restore(
  site: Site,
  command: string,
  custodians: readonly string[],
): Promise<string> {
  const section = site.section("keys/backup", "Restore a key");
  await site.hosts.on("alice", "rm -rf /media/stick; mkdir /media/stick");
  const request = site.start("alice", command);
  const file = await request.shows(/request for the custodians: \/media\/stick\/(.*)\n/);
  const fingerprint = await request.shows(/request for the custodians: .*\n +fingerprint (.*)\n/);
  for (const name of custodians) {
    await site.send("alice", `/media/stick/${file}`, `${name}@home`);
    const screen = await asCustodian(
      site,
      name,
      (own) => section.command("thsm custodian approve", { ...own, FILE: file }),
      [[/their screen show\? $/, fingerprint]],
    );
    await site.send(`${name}@home`, /^answer: (.*)/m.exec(screen)![1]!, "alice", "/media/stick");
  }
  return await request.ends();
}
