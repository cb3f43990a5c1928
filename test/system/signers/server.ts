/** @module A Knot with its own /etc and /var/lib/knot, on which a test follows the manual. */
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import { thsmProgram, type TestCluster } from "../../support/dev-cluster.js";
import type { Outcome } from "../../support/run.js";
import { until } from "../../support/until.js";
import type { Changes } from "../ceremony/site.js";
import { Guide } from "../programs/guide.js";
import { Machine } from "../programs/machine.js";

/** Debian 13's Knot, unless that is the installed one. */
const build =
  process.env["THSM_TEST_KNOT"] ??
  fileURLToPath(new URL("../../../../.tools/knot", import.meta.url));

export class Server {
  readonly port: number;
  knotd: ChildProcess | undefined;
  watch: ChildProcess | undefined;
  readonly #cluster: TestCluster;
  readonly #host: Machine;
  readonly #name: string;
  readonly #changes: Changes;

  private constructor(
    cluster: TestCluster,
    host: Machine,
    name: string,
    port: number,
    changes: Changes,
  ) {
    this.#cluster = cluster;
    this.#host = host;
    this.#name = name;
    this.port = port;
    this.#changes = changes;
  }

  static async create(
    cluster: TestCluster,
    role: string,
    port: number,
    env: NodeJS.ProcessEnv,
    changes: Changes,
  ): Promise<Server> {
    const name = `${role}-${port}`;
    const PATH = `/usr/local/bin:${cluster.env["PATH"]}`;
    const host = await Machine.start(
      cluster.path(name),
      { ...cluster.env, ...env, PATH },
      (child) => cluster.adopt(child),
    );
    const server = new Server(cluster, host, name, port, changes);
    const data = cluster.path(name, "data");
    await server.shell(`mkdir -p ${data} /run/knot /var/lib/knot; mount --bind ${data} /var/lib/knot
      mount -t tmpfs tmpfs /etc/knot; rm -f /usr/local/bin/thsm
      echo 'exec "${process.execPath}" "${thsmProgram}" "$@"' >/usr/local/bin/thsm; chmod +x /usr/local/bin/thsm`);
    // That build looks for its configuration in /usr/local/etc.
    if (existsSync(build))
      await server.shell(`for name in knotd knotc keymgr kzonecheck; do mount --bind "${build}/$name" "$(command -v $name)"; done
        ln -s /etc/knot /usr/local/etc/`);
    return server;
  }

  guide(page: string, more?: Changes): Guide {
    return new Guide(page, this.#cluster, this.#host, { ...this.#changes, ...more }, this.#name);
  }

  /** Runs a script in the guides' working directory. */
  attempt(script: string): Promise<Outcome> {
    const dir = this.#cluster.path("work", this.#name);
    const limits = { timeoutMs: 1_800_000 };
    return this.#host.run("sh", ["-euc", `mkdir -p ${dir}; cd ${dir}; ${script}`], limits);
  }

  async shell(script: string): Promise<string> {
    const { code, text } = await this.attempt(script);
    if (code !== 0) throw new Error(`${script} ended with ${code} on ${this.#name}: ${text}`);
    return text.trim();
  }

  log(program: "knotd" | "watch" = "knotd"): Promise<string> {
    return readFile(this.#logFile(program), "utf8");
  }

  async start(): Promise<void> {
    await this.shell("rm -f /run/knot/*");
    this.knotd = this.#spawn("knotd", "knotd -c /etc/knot/knot.conf");
    await until("Knot takes commands", async () => {
      if (this.knotd?.exitCode !== null) throw new Error(await this.log());
      return (await this.attempt("knotc status")).code === 0;
    });
  }

  /** Starts what thsm-knot-watch.service runs. A KSK rollover must not wait for days. */
  startWatch(flags: string = "--interval 1"): void {
    this.watch = this.#spawn("watch", `thsm knot watch --parent-delay 0 ${flags}`);
  }

  async stopWatch(): Promise<void> {
    await end(this.watch, "SIGTERM");
    this.watch = undefined;
  }

  async kill(): Promise<void> {
    await Promise.all([end(this.knotd, "SIGKILL"), end(this.watch, "SIGKILL")]);
    this.knotd = this.watch = undefined;
  }

  #logFile(program: string): string {
    return this.#cluster.path(`${this.#name}-${program}.log`);
  }

  #spawn(program: string, command: string): ChildProcess {
    const script = `exec ${command} >>${this.#logFile(program)} 2>&1`;
    return this.#cluster.adopt(this.#host.start("sh", ["-c", script]));
  }
}

async function end(child: ChildProcess | undefined, signal: NodeJS.Signals): Promise<void> {
  if (child?.exitCode !== null || child.signalCode !== null) return;
  const ended = once(child, "exit");
  child.kill(signal);
  await ended;
}
