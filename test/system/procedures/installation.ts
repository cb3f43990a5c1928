/** @module Installs a cluster, and adds hosts to it. The name server is alice, the auditor aud, and the NATS server nats1. */
import { expect } from "chai";
import { startKnot } from "../../support/hosts.js";
import { approveChange, yes } from "./approvals.js";
import { workstation, type Site } from "./site.js";
import type { Replies, Terminal } from "./terminal.js";

const packages = {
  server: "apt install ./threshold-hsm-nats",
  client: "apt install ./threshold-hsm-module",
};

export async function addHosts(
  site: Site,
  hosts: readonly string[],
  role?: keyof typeof packages,
): Promise<void> {
  const section = site.section("install/install", "Install the packages");
  const starts = ["apt install ./threshold-hsm_", ...(role === undefined ? [] : [packages[role]])];
  const script = ["cd /packages", ...starts.map((start) => section.command(start))].join(" && ");
  await site.hosts.tool("up", ...hosts);
  await Promise.all(hosts.map((host) => site.run(host, script, [[/\[Y\/n\] $/, "y"]])));
}

/** Returns the host's line. */
export async function enroll(site: Site, host: string, command: string): Promise<string> {
  const screen = await site.run(host, command);
  const passphrase = /^recovery passphrase .*: (.*)/m.exec(screen)?.[1];
  if (passphrase !== undefined) site.paper.set(host, passphrase);
  const pinFile = /^the PIN was written to (\S+)/m.exec(screen)?.[1];
  if (pinFile !== undefined) {
    const text = pinFile === "/dev/tty" ? screen : await site.hosts.on(host, `cat ${pinFile}`);
    site.paper.set(`PIN of ${host}`, /^\w{5}(-\w{5}){3}$/m.exec(text)?.[0] ?? expect.fail(screen));
  }
  return /^thsm1:\S+/m.exec(screen)?.[0] ?? expect.fail(screen);
}

/** Each custodian is a user of the host `home`. The workstation then has only the new public files. */
export async function createCustodians(site: Site, names: readonly string[]): Promise<void> {
  const section = site.section("install/install", "Create custodians");
  await site.hosts.on("admin", "rm -f ~ada/*.custodian.toml");
  for (const name of names) {
    await site.hosts.on(
      "home",
      `id ${name} || useradd -m ${name}; rm -rf /media/${name}; install -d -o ${name} /media/${name}`,
    );
    const screen = await site.run(
      `${name}@home`,
      section.command("thsm custodian create", { anna: name }),
    );
    site.paper.set(name, /^passphrase.*: (.*)/m.exec(screen)?.[1] ?? expect.fail(screen));
    await site.send("home", `/media/${name}/${name}.custodian.toml`, workstation);
  }
  await site.run(workstation, section.command("thsm custodian show"));
}

/** Starts a command that takes the workstation's present bundle, from a file or pasted. */
export async function startJoin(
  site: Site,
  host: string,
  command: string,
  replies: Replies = yes,
): Promise<Terminal> {
  await site.send(workstation, "cluster/cluster.bundle", host);
  const bundle = await site.hosts.on(host, "cat cluster.bundle");
  return site.start(host, command, [[/Paste the bundle:\n$/, bundle], ...replies]);
}

/** Joins the hosts at the same time, which is quicker than the pages' way, but interrupts signing. */
export async function join(site: Site, hosts: readonly string[], command: string): Promise<void> {
  await Promise.all(hosts.map(async (host) => (await startJoin(site, host, command)).ends()));
}

/** Runs a change that adds a host, whose administrator reads the code to those of `nodes`. Returns the workstation's terminal. */
export async function admit(
  site: Site,
  host: string,
  commands: { readonly change: string; readonly join: string },
  nodes: readonly string[],
): Promise<Terminal> {
  const change = site.start(workstation, commands.change);
  await change.shows(/run thsm node approve/);
  const joining = await startJoin(site, host, commands.join, []);
  await approveChange(site, nodes, await joining.shows(/^code: (.*)\n/m));
  await joining.shows(/Type "yes"/);
  joining.type("yes");
  await joining.ends();
  return change;
}

export async function createCluster(site: Site, nodes: readonly string[]): Promise<void> {
  const section = site.section("install/install", "Create the cluster").skip("thsm join");
  const lines = await Promise.all([
    enroll(site, "nats1", section.command("thsm enroll server")),
    ...nodes.map((n1) => enroll(site, n1, section.command("thsm enroll node", { n1 }))),
    enroll(site, "alice", section.command("thsm enroll client")),
    enroll(site, "aud", section.command("thsm enroll auditor")),
  ]);
  const changes = {
    "LINE…": lines.join(" "),
    "100GiB": `2GiB${nodes.length < 4 ? " --allow-no-spare" : ""}`,
  };
  const screen = await site.run(workstation, section.command("thsm cluster new", changes));
  await site.run("admin", /systemctl enable .*/.exec(screen)?.[0] ?? expect.fail(screen));
  const command = section.command("thsm join cluster.bundle");
  await join(site, ["nats1"], command);
  await join(site, [...nodes, "alice", "aud"], command);
  await site.statusShows(`${nodes.length} of ${nodes.length} work`);
}

/** Ends with Knot signing example.com, as the user `knot`. */
export async function install(site: Site, nodes: readonly string[]): Promise<void> {
  await addHosts(site, ["admin", "home", "aud", ...nodes]);
  await Promise.all([addHosts(site, ["nats1"], "server"), addHosts(site, ["alice"], "client")]);
  await site.hosts.on("admin", "useradd -m ada");
  await site.hosts.on("alice", "apt-get install -y knot-dnssecutils bind9-utils");
  await createCustodians(site, ["anna", "bert", "carla"]);
  await createCluster(site, nodes);
  // Unlike a P-256 key, an Ed25519 key of three nodes survives the loss of one.
  const changes = { "203.0.113.1": "127.0.0.1@5303 --policy algorithm=ed25519" };
  await site.hosts.on(
    "alice",
    `mkdir /srv/parent; printf '@ SOA ns root 1 1h 15m 1w 1h\n@ NS ns.example.net.\n' >/srv/parent/com.zone
    ${startKnot("parent", "127.0.0.1@5303", "zone:\n  - domain: com\n    storage: /srv/parent")}`,
  );
  await site.run("alice", site.section("guides/knot", "Configure").script(changes));
  await site.run("alice", site.section("guides/knot", "Create a zone").script());
  const start = site.section("guides/knot", "Start");
  await site.run("alice", start.command("systemctl restart knot"));
  await site.expectValidZone();
  await site.hosts.until("alice", start.skip("thsm knot watch").command("thsm knot status"));
  await site.hosts.on("alice", "knotc -c /srv/parent/knot.conf stop");
  await site.hosts.until("alice", "! pgrep -u root -x knotd");
  expect(await site.run("alice", start.command("thsm key list"))).to.match(/ed25519[^]*ed25519/i);
  expect(await site.hosts.on("alice", "ps -o user= -C knotd")).to.equal("knot");
}

/** Follows "Add a member" on a host that has the packages. Returns the workstation's terminal. */
export async function addMember(
  site: Site,
  [ROLE, NAME]: readonly [role: string, name: string],
  FLAGS: string,
  nodes: readonly string[],
): Promise<Terminal> {
  const section = site.section("operate/members", "Add a member");
  const LINE = await enroll(site, NAME, section.command("thsm enroll", { ROLE, NAME }));
  const change = section.command("thsm cluster change", { FLAGS, LINE });
  return await admit(site, NAME, { change, join: section.command("thsm join") }, nodes);
}
