/** @module Real Prometheus and Alertmanager with the shipped rules, in real time, and the notifications that they send. */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync } from "node:fs";
import { readFile, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { setTimeout as delay } from "node:timers/promises";
import { packageFolder } from "../../src/base/package.js";
import { thsmProgram } from "./commands.js";
import { reservePort } from "./ports.js";
import { until } from "./until.js";

type Labels = Readonly<Record<string, string>>;

export interface Notification {
  readonly receiver: "thsm-page" | "thsm-ticket";
  readonly status: "firing" | "resolved";
  readonly commonLabels: Labels;
  readonly commonAnnotations: Labels;
  readonly timeMs: number;
}

export interface Target {
  readonly job: "thsm-monitor" | "thsm-node" | "thsm-pkcs11d";
  /** `host:port` */
  readonly address: string;
  readonly labels: Labels;
}

const shipped = join(packageFolder, "packaging/monitoring");

export class Pager {
  readonly notifications: Notification[] = [];
  readonly #dir = mkdtempSync(join(tmpdir(), "thsm-pager-"));
  readonly #children: ChildProcess[] = [];
  readonly #webhook = createServer((request, response) => {
    void json(request)
      .then(
        (body) => this.notifications.push({ ...(body as Notification), timeMs: Date.now() }),
        () => undefined,
      )
      .finally(() => response.end());
  });
  #prometheus = "";
  #log = "";

  /** Starts the monitoring service with an operator's or auditor's configuration. */
  async monitor(
    configFile: string,
    labels: Labels,
    env: NodeJS.ProcessEnv = process.env,
  ): Promise<Target> {
    const port = String(await reservePort());
    this.#spawn(
      process.execPath,
      [thsmProgram, "--config", configFile, "dashboard", "--port", port],
      env,
    );
    return { job: "thsm-monitor", address: `127.0.0.1:${port}`, labels };
  }

  /** Resolves when Prometheus has scraped every target. */
  async start(targets: readonly Target[]): Promise<void> {
    const alertmanager = await this.#startAlertmanager();
    const groups = targets.map(({ job, address, labels }) => ({
      targets: [address],
      labels: { job, ...labels },
    }));
    const config = {
      rule_files: [join(shipped, "alerts.yml")],
      alerting: { alertmanagers: [{ static_configs: [{ targets: [alertmanager] }] }] },
      scrape_configs: [{ job_name: "all", scrape_interval: "15s", static_configs: groups }],
    };
    this.#prometheus = await this.#serve(
      "prometheus",
      JSON.stringify(config),
      `--storage.tsdb.path=${this.#dir}/tsdb`,
    );
    await this.untilSeries("up == 1", targets.length);
  }

  /** The labels of each series in the result. */
  async query(expression: string): Promise<Labels[]> {
    const reply = await fetch(
      `http://${this.#prometheus}/api/v1/query?query=${encodeURIComponent(expression)}`,
    );
    const { data } = (await reply.json()) as { data: { result: { metric: Labels }[] } };
    return data.result.map(({ metric }) => metric);
  }

  async untilSeries(expression: string, count: number): Promise<void> {
    await until(
      `${count} series of ${expression}`,
      async () => (await this.query(expression)).length === count || (await delay(1000, false)),
      180_000,
    );
  }

  /** @throws if a program has exited, because then the lack of a page means nothing */
  pages(cluster?: string): Notification[] {
    if (!this.#children.every(isRunning)) throw new Error(`a program has exited: ${this.#log}`);
    return this.notifications.filter(
      ({ receiver, commonLabels }) =>
        receiver === "thsm-page" && (cluster === undefined || commonLabels["cluster"] === cluster),
    );
  }

  async close(): Promise<void> {
    for (const child of this.#children) if (child.kill("SIGKILL")) await once(child, "exit");
    this.#webhook.close();
    await rm(this.#dir, { recursive: true });
  }

  async #startAlertmanager(): Promise<string> {
    const port = await reservePort();
    await once(this.#webhook.listen(port, "127.0.0.1"), "listening");
    const config = (await readFile(join(shipped, "alertmanager.yml"), "utf8")).replaceAll(
      /^ {2}- name: .*/gm,
      `$&\n    webhook_configs: [{ url: "http://127.0.0.1:${port}/" }]`,
    );
    // By default, it would listen for peers on every interface.
    return await this.#serve(
      "prometheus-alertmanager",
      config,
      `--storage.path=${this.#dir}/alerts`,
      "--cluster.listen-address=",
    );
  }

  async #serve(program: string, config: string, ...flags: string[]): Promise<string> {
    const [file, address] = [join(this.#dir, `${program}.yml`), `127.0.0.1:${await reservePort()}`];
    await writeFile(file, config);
    const child = this.#spawn(program, [
      `--config.file=${file}`,
      `--web.listen-address=${address}`,
      ...flags,
    ]);
    const isReady = (): Promise<boolean> =>
      fetch(`http://${address}/-/ready`).then(
        ({ ok }) => ok,
        () => false,
      );
    await until(`${program} is ready`, async () => !isRunning(child) || (await isReady()), 60_000);
    if (!isRunning(child)) throw new Error(`${program} has exited: ${this.#log}`);
    return address;
  }

  #spawn(
    program: string,
    words: readonly string[],
    env: NodeJS.ProcessEnv = process.env,
  ): ChildProcess {
    const child = spawn(program, words, { env, stdio: ["ignore", "ignore", "pipe"] });
    child.stderr.on(
      "data",
      (text: Buffer) => (this.#log = (this.#log + String(text)).slice(-4000)),
    );
    this.#children.push(child);
    return child;
  }
}

function isRunning({ exitCode, signalCode }: ChildProcess): boolean {
  return exitCode === null && signalCode === null;
}
