/** @module An empty machine with Knot, on which the commands of docs/repair/everything-lost.md run as they are written. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { chmod, mkdir, readFile, writeFile } from "node:fs/promises";
import { userInfo } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { packageFolder } from "../../../src/base/package.js";
import { findProgram } from "../../../src/base/process/find-program.js";
import { thsmProgram, type TestCluster } from "../../support/dev-cluster.js";
import { eventually } from "../../support/eventually.js";
import { reservePort } from "../../support/ports.js";
import { run, type Outcome } from "../../support/run.js";

export const page: string = await readFile(
  join(packageFolder, "docs/repair/everything-lost.md"),
  "utf8",
);

export function commandsOf(title: string, text: string = page): string {
  const section = text.split(/^###? /m).find((one) => one.startsWith(`${title}\n`));
  const blocks = [...(section ?? expect.fail(title)).matchAll(/^```\w*\n(.*?)^```$/gms)];
  return blocks.map(([, block]) => block).join("");
}

export class NameServer {
  /** Whether Knot runs as the user `knot`, who cannot read root's files or reach a test's cluster. */
  #hasOwnUser = false;
  readonly dir: string;
  readonly port: number;
  readonly #owner: TestCluster;
  #stop = async (): Promise<void> => {};

  private constructor(owner: TestCluster, dir: string, port: number) {
    [this.#owner, this.dir, this.port] = [owner, dir, port];
  }

  /** It has the environment of `owner`, and ends with it. */
  static async create(owner: TestCluster, name: string): Promise<NameServer> {
    const server = new NameServer(owner, owner.path(name), await reservePort());
    for (const sub of ["bin", "etc", "run", "lib"])
      await mkdir(server.at(sub), { recursive: true });
    const withConf = (program: string): string =>
      `exec ${findProgram(program)} -c ${server.at("etc/knot.conf")} "$@"`;
    const programs = {
      thsm: `exec '${process.execPath}' '${thsmProgram}' "$@"`,
      keymgr: withConf("keymgr"),
      knotc: withConf("knotc"),
      delv: `exec ${findProgram("delv")} -p ${server.port} "$@"`,
    };
    for (const [program, script] of Object.entries(programs))
      await writeFile(server.at("bin", program), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
    return server;
  }

  at(...names: string[]): string {
    return join(this.dir, ...names);
  }

  /** Makes Knot run as its own user, as the package does. Only root can do that. */
  async useOwnUser(): Promise<void> {
    if (userInfo().uid !== 0 || (await run("id", ["knot"])).code !== 0) return;
    this.#hasOwnUser = true;
    await chmod(this.#owner.root, 0o711);
    await this.ok("chown -R knot:knot /run/knot /var/lib/knot");
  }

  /** Replaces the manual's paths, address and user with this machine's. The test starts Knot in place of systemd. */
  shell(script: string, onScreen: (text: string) => void = () => {}): Promise<Outcome> {
    const { uid, gid } = userInfo();
    const local = script
      .replaceAll("/var/lib/knot", this.at("lib"))
      .replaceAll("/etc/knot", this.at("etc"))
      .replaceAll("/run/knot", this.at("run"))
      .replace("0.0.0.0@53", `127.0.0.1@${this.port}`)
      .replace("systemctl restart knot", "true");
    const own = this.#hasOwnUser
      ? local
      : local
          .replace(/ +user: knot:knot\n/, "")
          .replace("knot:knot", `${uid}:${gid}`)
          .replace("-g knot", `-g ${gid}`)
          .replace("runuser -u knot -- ", "");
    const env = { ...this.#owner.env, PATH: `${this.at("bin")}:${process.env["PATH"]}` };
    return run("bash", ["-ec", own], { cwd: this.dir, env, onScreen });
  }

  async ok(script: string): Promise<string> {
    const { code, text, stdout } = await this.shell(script);
    expect(code, `${script}: ${text}`).to.equal(0);
    return stdout.toString();
  }

  async start(...zones: string[]): Promise<void> {
    const options = { env: this.#owner.env, stdio: "pipe" } as const;
    const child = spawn(findProgram("knotd")!, ["-c", this.at("etc/knot.conf")], options);
    let log = "";
    for (const stream of [child.stdout, child.stderr]) stream.on("data", (text) => (log += text));
    this.#owner.adopt(child);
    const ended = once(child, "exit");
    this.#stop = async () => void (child.kill(), await ended);
    for (const zone of zones) {
      await eventually(zone, async () => (await this.dig(`${zone} SOA`)) !== "", 120_000).catch(
        () => expect.fail(log),
      );
    }
  }

  stop(): Promise<void> {
    return this.#stop();
  }

  async dig(question: string): Promise<string> {
    const flags = ["@127.0.0.1", "-p", `${this.port}`, "+noall", "+answer", "+time=1", "+tries=1"];
    const { code, stdout } = await run("dig", [...flags, ...question.split(" ")]);
    return code === 0 ? stdout.toString() : "";
  }

  /** Whether the page's check accepts the zone under this DS record. */
  async validates(ds: string): Promise<boolean> {
    const [zone, , tag, algorithm, type, digest] = ds.split(/\s+/);
    const script = commandsOf("Check the zone")
      .replaceAll(/example\.com\.?/g, zone!)
      .replace('12345 13 2 "DIGEST"', `${tag} ${algorithm} ${type} "${digest}"`);
    return /^; fully validated$/m.test((await this.shell(script)).text);
  }
}
