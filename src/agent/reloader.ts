/** @module Brings server.conf, and then the running server, to the wanted configuration. Every step can be repeated. */
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:net";
import { dirname } from "node:path";
import type { NatsConnection } from "nats";
import { isolates } from "../deployment/nats-config.js";
import { isWrittenByAgent, type ServerConf } from "../deployment/server-conf.js";
import { HsmError } from "../base/errors.js";
import { readIfPresent, syncDirectory, writeFileDurably } from "../identity/secret-file.js";
import type { Logger } from "../base/log.js";
import { isConnected } from "../streams/connection/connection.js";
import { rename, rm } from "../base/process/files.js";
import { waitAtMost } from "../base/util/waiting.js";
import { signalServer, testConfiguration } from "./server-process.js";

/** How long a server gets to start or to reload. */
const loadMs = 5000;
const repeatMs = 30_000;

export class Reloader {
  readonly #file: string;
  readonly #log: Logger;
  readonly #isOutdated: () => Promise<boolean>;
  /** The configuration that the server has not confirmed yet. */
  #pending: { readonly probe: string; readonly since: number; signalledAt: number } | undefined;
  /** When the server was last found not to be running. */
  #absentAt = -Infinity;
  /** Of the file that was replaced last. */
  #wasIsolated = false;

  /** `isOutdated` tells whether the settings have changed since the caller read them. */
  constructor(
    file: string,
    log: Logger,
    isOutdated: () => Promise<boolean> = () => Promise.resolve(false),
  ) {
    this.#isOutdated = isOutdated;
    this.#file = file;
    this.#log = log;
  }

  /**
   * Returns whether the server has loaded `conf`. If not, call it again soon.
   * @throws HsmError if the configuration is invalid, or the server does not load it in time
   */
  async apply(
    { text, agent }: ServerConf,
    connection: NatsConnection | undefined,
    clock: () => number = () => performance.now(),
  ): Promise<boolean> {
    const { probe, pidFile } = agent;
    const isNew = await this.#install(text);
    if (isNew === "outdated") return false;
    const isLoaded =
      !isNew &&
      connection !== undefined &&
      isConnected(connection) &&
      (await echoes(connection, probe));
    if (isLoaded) {
      this.#pending = undefined;
      return true;
    }
    // A slow server may have lost the connection meanwhile. It would then seem to lack JetStream, and be restarted.
    const info = connection && isConnected(connection) ? connection.info : undefined;
    const isUp = info !== undefined;
    const now = clock();
    if (isNew || this.#pending?.probe !== probe)
      this.#pending = { probe, since: now, signalledAt: -Infinity };
    const isLate = now - this.#pending.since > loadMs;
    if (!isUp) await signalServer(pidFile, 0).catch(() => (this.#absentAt = now));
    // Without a connection, the server may be running with a file that lacks the agent's login.
    if ((isNew || isUp || isLate) && now - this.#pending.signalledAt > repeatMs) {
      // A starting server reads the file anyway, and a reload would reject the members that are logging in.
      const isStarting = !isNew && !isUp && now - this.#absentAt < repeatMs;
      // A reload would delete the list of streams when it disables JetStream, and later remove the members' JetStream API.
      const restart = isNew || isUp ? "SIGTERM" : 0;
      // An earlier run of the agent may have replaced the file.
      const isIsolated = (isNew && this.#wasIsolated) || (isUp && !info.jetstream);
      const signal = isolates(text) || isIsolated ? restart : "SIGHUP";
      await signalServer(pidFile, isStarting ? 0 : signal);
      if (!isStarting) this.#pending.signalledAt = now;
    }
    if (!isLate) return false;
    const what = isUp ? `has not loaded ${this.#file}` : "is down, or does not admit its agent";
    throw new HsmError(
      "ERR_BROKER",
      `the server ${what}: see journalctl -u thsm-nats, and run systemctl restart thsm-nats`,
    );
  }

  /** Returns whether the file has changed. */
  async #install(text: string): Promise<boolean | "outdated"> {
    const found = (await readIfPresent(this.#file))?.toString("utf8");
    if (found === text) return false;
    const draft = `${this.#file}.new`;
    try {
      await writeFileDurably(draft, text, 0o644);
      await testConfiguration(draft);
      await requireMonitorPort(found, text);
      // If an edit stopped the agent, this server would keep admitting retired members.
      if (found !== undefined && !isWrittenByAgent(found)) {
        const copy = `${this.#file}.edited`;
        await writeFileDurably(copy, found, 0o600);
        this.#log.warn(
          { event: "server-conf-edited", copy },
          "replacing an edited server.conf; use thsm agent set",
        );
      }
      // thsm join may have written a new address meanwhile, and is about to restart the server with it.
      if (await this.#isOutdated()) return "outdated";
      await rename(draft, this.#file);
      this.#wasIsolated = isolates(found ?? "");
    } finally {
      await rm(draft, { force: true });
    }
    await syncDirectory(dirname(this.#file));
    return true;
  }
}

/** nats-server exits if it cannot listen on a new monitoring port, which its test of a file does not try. */
async function requireMonitorPort(found: string | undefined, text: string): Promise<void> {
  const [line = "", port] = /^http: .*:(\d+)"$/m.exec(text) ?? [];
  // A running server holds the port of an intact file. Without such a file, it may hold the new one.
  if (found === undefined || !isWrittenByAgent(found) || found.includes(line)) return;
  const probe = createServer().listen(Number(port), "127.0.0.1");
  await once(probe, "listening").catch((cause: unknown) => {
    throw new HsmError(
      "ERR_INVALID_CONFIG",
      `cannot listen on the monitoring port ${port}: set another monitorPort in agent.toml`,
      { cause },
    );
  });
  probe.close();
}

/** Whether the server permits the agent to publish on `subject`. It reports a failed reload only in its log. */
async function echoes(connection: NatsConnection, subject: string): Promise<boolean> {
  const nonce = randomUUID();
  let isHeard = false;
  const subscription = connection.subscribe(subject, {
    callback: (error, message) => void (isHeard ||= error === null && message.string() === nonce),
  });
  connection.publish(subject, nonce);
  await waitAtMost(
    loadMs,
    connection.flush().catch(() => undefined),
  );
  subscription.unsubscribe();
  return isHeard;
}
