/** @module Injects faults into hosts and processes, and repairs them. */
import { open, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import type { Chance } from "../../test/support/random.js";
import { succeed } from "../../test/support/run.js";
import type { FaultCluster } from "./cluster.js";
import type { Span } from "./outcome.js";
import { allHosts, clientHost, nodeNames, serverNames } from "./hosts.js";

/** Something that went wrong. */
export interface Injection {
  /** The machines that the client cannot reach. */
  readonly unreachable: readonly string[];
  /** What `thsm status` should have named, where the fault asks for itself. */
  readonly unnamed?: readonly string[];
  /** More for the log of the run. */
  readonly note?: string;
  /** When the client was cut off, where that is over already. */
  readonly outages?: readonly Span[];
  /** Ends the trouble. */
  readonly heal: () => Promise<void>;
}

const nothing = (): Promise<void> => Promise.resolve();

/** The cluster of a run with the run's chance. */
export class World {
  readonly cluster: FaultCluster;
  readonly chance: Chance;

  constructor(cluster: FaultCluster, chance: Chance) {
    this.cluster = cluster;
    this.chance = chance;
  }

  /** Milliseconds, from `least` to `most`. */
  time(least: number, most: number): number {
    return least + this.chance.below(most - least + 1);
  }

  anyNode(): string {
    return this.chance.pick(nodeNames);
  }

  /** The server that leads the requests' stream. */
  async leader(): Promise<string> {
    return (await this.cluster.leaders()).get("THSM_REQ") ?? "nats-1";
  }

  async follower(): Promise<string> {
    const leader = await this.leader();
    return this.chance.pick(serverNames.filter((name) => name !== leader));
  }

  /** A crash, without anybody who starts it again. */
  async kill(...names: string[]): Promise<Injection> {
    const services = names.map((name) => this.cluster.service(name));
    await Promise.all(services.map((one) => one.kill()));
    return {
      unreachable: names,
      heal: async () => {
        for (const one of services) one.start();
        await Promise.resolve();
      },
    };
  }

  /** The process stays, and so do its connections, and nothing answers. */
  async freeze(name: string): Promise<Injection> {
    const service = this.cluster.service(name);
    service.freeze();
    return await Promise.resolve({
      unreachable: [name],
      heal: () => Promise.resolve(service.thaw()),
    });
  }

  /** The hosts reach only each other. */
  async cutOff(...hosts: string[]): Promise<Injection> {
    const { network } = this.cluster;
    await network.cutOff(hosts);
    const others = allHosts.filter((host) => !hosts.includes(host));
    return { unreachable: hosts.includes(clientHost) ? others : hosts, heal: () => network.heal() };
  }

  async cutBetween(one: string, other: string): Promise<Injection> {
    const { network } = this.cluster;
    await network.cutBetween(one, other);
    return { unreachable: [], note: `${one} and ${other}`, heal: () => network.heal() };
  }

  async delay(milliseconds: number): Promise<Injection> {
    const { network } = this.cluster;
    await network.delay(milliseconds);
    return { unreachable: [], heal: () => network.delay(0) };
  }

  /** Not a byte more fits on its disk. */
  async fillDisk(host: string): Promise<Injection> {
    const file = join(this.cluster.dataOf(host), "ballast");
    await fill(file);
    const { size } = await stat(file);
    return { unreachable: [host], note: `${size} bytes of ballast`, heal: () => rm(file) };
  }

  /** The node is started again with another time. */
  async moveClock(name: string, seconds: number): Promise<Injection> {
    const offset = `${seconds > 0 ? "+" : ""}${seconds}s`;
    const shown = await succeed("faketime", ["-m", "-f", offset, "printenv", "LD_PRELOAD"]);
    const restart = async (env: NodeJS.ProcessEnv): Promise<void> => {
      const node = this.cluster.service(name);
      await node.stop();
      node.env = env;
      node.start();
      await node.logged('"serving"');
    };
    await restart({
      LD_PRELOAD: shown.stdout.toString("utf8").trim(),
      FAKETIME: offset,
      FAKETIME_DONT_FAKE_MONOTONIC: "1",
      DONT_FAKE_MONOTONIC: "1",
    });
    return { unreachable: [], note: `${name} ${offset}`, heal: () => restart({}) };
  }

  /** What the client is connected to, with the nodes that are connected there. */
  async aroundTheClient(): Promise<string[]> {
    const server = await this.cluster.serverOf("daemon");
    const theirs = await Promise.all(nodeNames.map((name) => this.cluster.serverOf(name)));
    return [clientHost, server, ...nodeNames.filter((_, index) => theirs[index] === server)];
  }
}

/** For a fault that is over when it returns. */
export function over(note: string, outages: readonly Span[] = []): Injection {
  return { unreachable: [], heal: nothing, note, outages };
}

async function fill(file: string): Promise<void> {
  const handle = await open(file, "a");
  try {
    for (const size of [1 << 20, 1 << 12, 1]) {
      const piece = Buffer.alloc(size, "x");
      try {
        for (;;) await handle.write(piece);
      } catch (error) {
        if (!(error instanceof Error && "code" in error && error.code === "ENOSPC")) throw error;
      }
    }
  } finally {
    await handle.close();
  }
}
