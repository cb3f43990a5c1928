/** @module The systemd unit of an installed node, and the drop-in that gives it its credential. Root runs this. */
import { existsSync } from "node:fs";
import { basename, dirname, resolve } from "node:path";
import { layouts, sealCredential, sealDropIn } from "../../deployment/layouts.js";
import { writeFileDurably } from "../../identity/secret-file.js";
import { credentialName, requireArithmetic } from "../../node/index.js";
import { mkdir, rm } from "../../base/process/files.js";
import { runSystemTool } from "../../base/process/run-program.js";
import { pollUntil } from "../../base/util/waiting.js";

/** By then, a node that still runs has unsealed its secret, although it may be waiting for NATS. */
const startMs = 35_000;

export class NodeUnit {
  readonly name: string;
  readonly credential: string;
  readonly #dropIn: string;

  private constructor(instance: string) {
    this.name = `thsm-node@${instance}.service`;
    this.credential = sealCredential(instance);
    this.#dropIn = sealDropIn(this.name);
  }

  /** Undefined unless root runs this process, and systemd has a unit for the configuration. */
  static async of(configFile: string): Promise<NodeUnit | undefined> {
    const [, instance] = /^([\w-]+)\.toml$/.exec(basename(configFile)) ?? [];
    const isInstalled =
      dirname(resolve(configFile)) === layouts.node.dir && existsSync("/run/systemd/system");
    if (process.geteuid?.() !== 0 || instance === undefined || !isInstalled) return undefined;
    const unit = new NodeUnit(instance);
    return (await unit.#property("LoadState")) === "loaded" ? unit : undefined;
  }

  get passesCredential(): boolean {
    return existsSync(this.#dropIn);
  }

  async passCredential(): Promise<void> {
    const lines = [
      "# Written by thsm node seal. The node cannot start without this credential.",
      "[Service]",
      `LoadCredentialEncrypted=${credentialName}:${this.credential}`,
      "# systemd 252 applies the unit's device policy before it decrypts. The node itself sees no TPM.",
      "DeviceAllow=/dev/tpmrm0 rw",
    ];
    await mkdir(dirname(this.#dropIn), { recursive: true });
    await writeFileDurably(this.#dropIn, `${lines.join("\n")}\n`, 0o644);
    await runSystemTool("systemctl", "daemon-reload");
  }

  /** The credential itself stays, in case the directory was not the one that it seals. */
  async withholdCredential(): Promise<void> {
    await rm(this.#dropIn, { force: true });
    await runSystemTool("systemctl", "daemon-reload");
  }

  /** Stops the node for the action. Returns whether it runs again, or undefined if it was meant to be stopped. */
  async whileStopped(action: () => Promise<void>): Promise<boolean | undefined> {
    // The running process may be of an earlier release, which did not need it.
    requireArithmetic();
    // An interrupted run has left an enabled unit stopped.
    const isWanted =
      (await this.#property("ActiveState")) !== "inactive" ||
      (await this.#property("UnitFileState")) === "enabled";
    await runSystemTool("systemctl", "stop", this.name);
    try {
      await action();
    } finally {
      if (isWanted) await runSystemTool("systemctl", "start", this.name).catch(() => undefined);
    }
    return isWanted ? await this.#hasStarted() : undefined;
  }

  /** The unit's sandbox can stop a command that works outside it. */
  async #hasStarted(): Promise<boolean> {
    const run = await this.#property("InvocationID");
    let isRunning = true;
    await pollUntil(
      async () => {
        const isSameRun = (await this.#property("InvocationID")) === run;
        isRunning = isSameRun && (await this.#property("ActiveState")) === "active";
        if (!isRunning) return true;
        const words = ["--output=cat", `_SYSTEMD_INVOCATION_ID=${run}`];
        const log = await runSystemTool("journalctl", ...words).catch(() => "");
        return log.includes('"event":"serving"');
      },
      { everyMs: 500, limitMs: startMs },
    );
    return isRunning;
  }

  async #property(name: string): Promise<string> {
    return (
      await runSystemTool("systemctl", "show", "--value", "--property", name, this.name)
    ).trim();
  }
}
