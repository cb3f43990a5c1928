/** @module ods-hsmspeed: a program that makes a key and signs SHA-1 digests with it in many threads. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { repositoryConf } from "../../test/support/repository-conf.js";
import { succeed } from "../../test/support/run.js";

/** To make the key, and for a signature of each thread, at most. */
const startMs = 600_000;
const slowestMs = 1000;

interface Speed {
  readonly signatures: number;
  readonly seconds: number;
}

export class Hsmspeed {
  readonly #configuration: string;
  readonly #env: NodeJS.ProcessEnv;

  private constructor(configuration: string, env: NodeJS.ProcessEnv) {
    this.#configuration = configuration;
    this.#env = env;
  }

  /** For the token dns; `env` names the module's configuration. Leaves a file in `directory`. */
  static async on(
    module: string,
    pin: string,
    directory: string,
    env: NodeJS.ProcessEnv,
  ): Promise<Hsmspeed> {
    const file = join(directory, "conf.xml");
    await writeFile(file, repositoryConf({ module, pin }));
    return new Hsmspeed(file, env);
  }

  /** Each of the threads signs `each` times. The key's making is not counted. */
  async run(modulusBits: number, threads: number, each: number): Promise<Speed> {
    const numbers = ["-i", each, "-s", modulusBits, "-t", threads];
    const parameters = ["-c", this.#configuration, "-r", "thsm", ...numbers].map(String);
    const options = { env: this.#env, timeoutMs: startMs + each * slowestMs };
    const { text } = await succeed("ods-hsmspeed", parameters, options);
    const signatures = each * threads;
    return { signatures, seconds: signatures / Number(/([\d.]+) sig\/s/.exec(text)?.[1]) };
  }
}
