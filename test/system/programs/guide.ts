/**
 * @module The pages of docs/guides and docs/keys, followed to the letter: their files written to the places that
 * they name, their commands run. What a reader is told to do is what is tested.
 */
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, readFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { defaultPinFile } from "../../../src/admin/join/identity.js";
import type { Outcome } from "../../support/run.js";
import type { TestCluster } from "../../support/dev-cluster.js";
import type { Machine } from "./machine.js";

const docs = fileURLToPath(new URL("../../../../docs", import.meta.url));
/** The last one has the sections that only the tests need. */
const folders = ["guides", "keys", "../test/system/programs/steps"].map((one) => join(docs, one));
/** The first line of a block that is a file: a comment with its path and nothing else. */
const fileLine = /^(?:#|\/\/|<!--) ([\w./-]+)(?: -->)?\n/;

/** As from `openssl rand -base64 18`, which the manual advises. It has both characters that are neither letters nor digits. */
export const advisedPin = "q7/Zk2+VhT0mXc9LwB4sRy1e";

export interface Running {
  /** What it has said so far. */
  readonly said: string;
  stop(): Promise<void>;
}

export class Guide {
  readonly #text: string;
  readonly #cluster: TestCluster;
  readonly #machine: Machine;
  readonly #dir: string;

  /**
   * `changes` puts what only this machine knows (PIN, free ports) in the place of the guide's
   * examples. Guides with the same `workName` share a working directory.
   */
  constructor(
    name: string,
    cluster: TestCluster,
    machine: Machine,
    changes: Readonly<Record<string, string>> = {},
    workName: string = name,
  ) {
    this.#cluster = cluster;
    this.#machine = machine;
    this.#dir = cluster.path("work", workName);
    mkdirSync(this.#dir, { recursive: true });
    const text = [...new Set(folders.map((folder) => join(folder, `${name}.md`)))]
      .flatMap((page) => (existsSync(page) ? readFileSync(page, "utf8") : []))
      .join("\n");
    // Knot must not query the example address.
    const usual = { "12345678": cluster.pin, "parent: resolver": "" };
    const own = new Map(Object.entries({ ...usual, ...changes }));
    // All at once: a free port may contain, or be, the example of another.
    this.#text = text.replace(
      new RegExp([...own.keys()].join("|"), "g"),
      (example) => own.get(example) ?? example,
    );
  }

  /** Where commands run, and relative files are. */
  path(...names: string[]): string {
    return join(this.#dir, ...names);
  }

  /** Writes a section's files and runs its commands, which have to succeed. */
  async follow(title: string): Promise<string> {
    const { code, text } = await this.attempt(title);
    if (code !== 0) throw new Error(`"${title}" ended with ${code}: ${text}`);
    return text;
  }

  /** The same, whatever its end is. */
  async attempt(title: string): Promise<Outcome> {
    const script = await this.#prepare(title);
    return await this.#machine.run("sh", ["-euc", `cd ${this.#dir}\n${script}`]);
  }

  /** The same for a section with one command, a server that runs on. */
  async start(title: string): Promise<Running> {
    const script = (await this.#prepare(title)).trim();
    const child = this.#machine.start("sh", ["-euc", `cd ${this.#dir}\nexec ${script}`]);
    this.#cluster.adopt(child);
    let said = "";
    for (const stream of [child.stdout, child.stderr]) {
      stream?.on("data", (chunk: Buffer) => (said += chunk.toString("utf8")));
    }
    return {
      get said() {
        return said;
      },
      stop: () => end(child),
    };
  }

  async #prepare(title: string): Promise<string> {
    const section = this.#text.split(/^###? /m).find((one) => one.startsWith(`${title}\n`));
    if (section === undefined) throw new Error(`the guide has no section "${title}"`);
    // These machines have not run thsm enroll, which writes that file.
    if (section.includes(defaultPinFile)) {
      const script = `umask 077; [ -e "$0" ] || echo "$1" >"$0"`;
      await this.#machine.succeed("sh", ["-c", script, defaultPinFile, this.#cluster.pin]);
    }
    const commands: string[] = [];
    for (const [, block = ""] of section.matchAll(/^```(?!mermaid)\w+\n(.*?)^```$/gms)) {
      const path = fileLine.exec(block)?.[1];
      if (path === undefined) commands.push(block);
      else await this.#write(resolve(this.#dir, path), block);
    }
    return commands.join("");
  }

  async #write(path: string, text: string): Promise<void> {
    await this.#machine.succeed("mkdir", ["-p", dirname(path)]);
    await this.#machine.succeed("tee", [path], { input: text });
  }
}

async function end(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const ended = once(child, "exit");
  // nsenter has become the shell, and the shell the server.
  child.kill("SIGTERM");
  const timer = setTimeout(() => child.kill("SIGKILL"), 20_000);
  await ended;
  clearTimeout(timer);
}
