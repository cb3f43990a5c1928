/**
 * @module The network between the hosts. In an isolated run, each host has a network namespace at one of three
 * sites, and can be cut off. Otherwise the hosts are loopback addresses, and links never fail.
 */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { compile } from "../../test/support/compile.js";
import { succeed } from "../../test/support/run.js";
import { allHosts, sites } from "./hosts.js";

export interface Network {
  /** Whether hosts can be cut off, and disks filled. */
  readonly isOurs: boolean;
  address(host: string): string;
  /** The command that runs a command on a host, and ends it with this process. */
  on(host: string, ...command: readonly string[]): [string, ...string[]];
  /** From now on these hosts reach only each other. */
  cutOff(hosts: readonly string[]): Promise<void>;
  /** Only the way between two hosts. */
  cutBetween(one: string, other: string): Promise<void>;
  /** Everybody reaches everybody again. */
  heal(): Promise<void>;
  /** So many milliseconds from site to site and back; 0 as before. */
  delay(milliseconds: number): Promise<void>;
}

const indexOf = (host: string): number => allHosts.indexOf(host) + 1;

/** @param dir receives delay.c, compiled */
export async function ownNetwork(dir: string): Promise<Network> {
  const delayProgram = join(dir, "delay");
  await compile("tools/faults/delay.c", delayProgram);
  const ip = (...parameters: string[]): Promise<unknown> => succeed("ip", parameters);
  const nft = (text: string): Promise<unknown> => succeed("nft", [text]);
  const address = (host: string): string => `10.77.0.${indexOf(host)}`;

  await succeed("mount", ["-t", "tmpfs", "tmpfs", "/run"]);
  await succeed("mkdir", ["/run/netns"]);
  await ip("link", "set", "lo", "up");
  await ip("link", "add", "core", "type", "bridge");
  await ip("link", "set", "core", "up");
  // From here the run looks at the servers: what is cut is only passed on no more.
  await ip("addr", "add", "10.77.0.254/24", "dev", "core");
  for (const [site, hosts] of Object.entries(sites)) {
    // The site's switch, its line to the core, and a second line on which frames can be held up.
    await ip("link", "add", `site-${site}`, "type", "bridge");
    await ip("link", "set", `site-${site}`, "up");
    await ip("link", "add", `up-${site}`, "type", "veth", "peer", "name", `down-${site}`);
    await ip("link", "add", `late-${site}`, "type", "veth", "peer", "name", `core-${site}`);
    await ip("link", "set", `up-${site}`, "master", `site-${site}`);
    await ip("link", "set", `down-${site}`, "master", "core");
    await ip("link", "set", `core-${site}`, "master", "core");
    for (const end of ["up", "down", "late", "core"]) {
      await ip("link", "set", `${end}-${site}`, "up");
    }
    for (const host of hosts) {
      const port = `to-${host}`;
      await ip("netns", "add", host);
      await ip("-n", host, "link", "set", "lo", "up");
      await ip("link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", host);
      await ip("link", "set", port, "master", `site-${site}`);
      await ip("link", "set", port, "up");
      await ip("-n", host, "addr", "add", `${address(host)}/24`, "dev", "eth0");
      await ip("-n", host, "link", "set", "eth0", "up");
    }
  }
  await nft(
    `add table bridge faults; add set bridge faults cut { type ipv4_addr . ipv4_addr; };
     add chain bridge faults passing { type filter hook forward priority 0; };
     add rule bridge faults passing ip saddr . ip daddr @cut drop`,
  );

  const cut = async (one: readonly string[], other: readonly string[]): Promise<void> => {
    const pairs = one.flatMap((a) =>
      other.flatMap((b) => [`${address(a)} . ${address(b)}`, `${address(b)} . ${address(a)}`]),
    );
    await nft(`add element bridge faults cut { ${pairs.join(", ")} }`);
  };
  let delaying: ChildProcess | undefined;
  return {
    isOurs: true,
    address,
    on: (host, ...command) => ["nsenter", `--net=/run/netns/${host}`, ...command],
    cutOff: (hosts) =>
      cut(
        hosts,
        allHosts.filter((host) => !hosts.includes(host)),
      ),
    cutBetween: (one, other) => cut([one], [other]),
    heal: async () => void (await nft("flush set bridge faults cut")),
    async delay(milliseconds) {
      if (delaying !== undefined) {
        const ended = once(delaying, "exit");
        delaying.kill("SIGKILL");
        await ended;
        delaying = undefined;
      }
      for (const site of Object.keys(sites)) {
        const master = milliseconds > 0 ? ["nomaster"] : ["master", "core"];
        await ip("link", "set", `down-${site}`, ...master);
      }
      // The core's switch would go on sending to the line on which it heard each host last.
      await ip("link", "set", "core", "type", "bridge", "fdb_flush");
      if (milliseconds === 0) return;
      const lines = Object.keys(sites).flatMap((site) => [`down-${site}`, `late-${site}`]);
      // There and back it passes two lines each time.
      delaying = spawn(delayProgram, [String(milliseconds / 4), ...lines], {
        stdio: ["ignore", "pipe", "inherit"],
      });
      if (delaying.stdout !== null) await once(delaying.stdout, "data");
    },
  };
}

/** Several runs may be on one machine: each has addresses of its own. */
export function loopback(): Network {
  const base = `127.${64 + ((process.pid >> 8) & 63)}.${process.pid & 255}`;
  const never = (): Promise<never> => Promise.reject(new Error("the loopback cannot be cut"));
  return {
    isOurs: false,
    address: (host) => `${base}.${indexOf(host)}`,
    on: (_host, ...command) => ["setpriv", "--pdeathsig", "KILL", "--", ...command],
    cutOff: never,
    cutBetween: never,
    heal: () => Promise.resolve(),
    delay: never,
  };
}
