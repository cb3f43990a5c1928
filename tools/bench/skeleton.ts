/** @module Runs the skeleton of our design: three NATS servers with TLS and syncs, and the members of skeleton-member.ts. */
import { fork, spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { Authority, createTlsKey } from "../../src/deployment/tls.js";
import { findNatsServer } from "../../src/admin/dev/programs.js";
import { reservePorts } from "../../test/support/ports.js";
import { ownBuild, serverCommandOf, type Build } from "../faults/build.js";
import { serverEnv } from "../faults/cluster.js";
import { nodeNames, serverNames } from "../faults/hosts.js";
import { temporaryDir } from "./bench-cluster.js";
import { note } from "./command-line.js";
import type { Pace } from "./sign-load.js";
import type { CostedPace } from "./sign-turn.js";
import { growthPer, usageOf } from "./usage.js";

const host = "127.0.0.1";
/** Nothing in the skeleton repeats a lost message. */
const patienceMs = 120_000;

export class Skeleton {
  readonly #dir = temporaryDir();
  /** Each with the kind of the product's process that it stands for. */
  readonly #children = new Map<ChildProcess, string>();
  readonly #exited = new AbortController();
  #client: ChildProcess | undefined;

  constructor() {
    process.prependOnceListener("exit", () => this.close());
  }

  /** The members run on the build's Node.js. */
  async start({ node }: Build): Promise<void> {
    note("starting the skeleton");
    const addresses = await this.#startServers();
    const program = fileURLToPath(new URL("skeleton-member.js", import.meta.url));
    const startMember = (kind: string, index: number, ...party: string[]): ChildProcess => {
      const server = addresses[index % addresses.length] ?? "";
      return this.#adopt(kind, fork(program, [this.#dir, server, ...party], { execPath: node }));
    };
    const nodes = nodeNames.map((_, party) => startMember("nodes", party, String(party)));
    await Promise.all(nodes.map((one) => this.#reply(one)));
    this.#client = startMember("daemon", 0);
    await this.#reply(this.#client);
  }

  /** Returns their addresses. */
  async #startServers(): Promise<string[]> {
    const reserve = async (): Promise<string[]> =>
      (await reservePorts(serverNames.length)).map((port) => `${host}:${port}`);
    const [addresses, routes, tls] = [await reserve(), await reserve(), await this.#writeTls()];
    for (const [i, name] of serverNames.entries()) {
      const urls = routes.map((route) => `nats-route://${route}`);
      const config = {
        server_name: name,
        listen: addresses[i],
        log_file: join(this.#dir, `${name}.log`),
        tls,
        jetstream: { store_dir: join(this.#dir, name), sync_interval: "always" },
        cluster: { name: "skeleton", listen: routes[i], routes: urls, tls },
      };
      const file = join(this.#dir, `${name}.conf`);
      await writeFile(file, JSON.stringify(config, undefined, 2));
      const env = { ...process.env, ...serverEnv };
      const [program, ...parameters] = serverCommandOf(ownBuild, findNatsServer(), "-c", file);
      this.#adopt("NATS", spawn(program, parameters, { env, stdio: "inherit" }));
    }
    return addresses;
  }

  /** Returns the servers' settings. A route's certificate also serves the clients. */
  async #writeTls(): Promise<object> {
    const [authority, { key, request }] = [Authority.create("skeleton"), createTlsKey("server")];
    // The NATS client checks the name "localhost" if it is given an address.
    const hosts = [host, "localhost"];
    const cert = authority.certify(request, { name: "server", hosts, usage: "route" });
    const settings: Record<string, unknown> = { timeout: 20 };
    for (const [name, pem] of Object.entries({ ca: authority.pem.cert, cert, key })) {
      const file = join(this.#dir, `${name}.pem`);
      await writeFile(file, pem, { mode: 0o600 });
      settings[`${name}_file`] = file;
    }
    return settings;
  }

  #adopt(kind: string, child: ChildProcess): ChildProcess {
    this.#children.set(child, kind);
    child.once("exit", (code, signal) =>
      this.#exited.abort(new Error(`${child.spawnargs.join(" ")} exited with ${code ?? signal}`)),
    );
    return child;
  }

  /** @throws if any process has exited, or the reply is late */
  async #reply(child: ChildProcess, expectedMs: number = 0): Promise<unknown> {
    const late = new Error("the skeleton has stalled");
    const timer = setTimeout(() => this.#exited.abort(late), expectedMs + patienceMs);
    try {
      return (await once(child, "message", { signal: this.#exited.signal }))[0];
    } catch (error) {
      throw this.#exited.signal.reason ?? error;
    } finally {
      clearTimeout(timer);
    }
  }

  /** One caller signs for so long. */
  async takeTurn(seconds: number): Promise<CostedPace> {
    if (this.#client === undefined) throw new Error("the skeleton has not started");
    const processes = [...this.#children].map(([{ pid }, kind]) => [kind, pid] as const);
    const before = await usageOf(processes);
    this.#client.send(seconds);
    const pace = (await this.#reply(this.#client, 1000 * seconds)) as Pace;
    const after = await usageOf(processes);
    return { ...pace, cost: growthPer(pace.signatures, before.processors, after.processors) };
  }

  close(): void {
    for (const child of this.#children.keys()) child.kill("SIGKILL");
  }
}
