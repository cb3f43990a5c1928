/**
 * @module Checks this server's copy of THSM_KEY, because NATS never compares replicas. A damaged server is isolated: it
 * restarts without JetStream, and only routes its members' messages. Nothing less keeps a replica out of elections.
 */
import { existsSync } from "node:fs";
import type { StreamInfo } from "@nats-io/jetstream";
import type { NatsConnection } from "nats";
import { keyStepDown } from "../../deployment/agent-permissions.js";
import { activeStore, raftFolder, streamFolder } from "../../deployment/server-store.js";
import { readIfPresent, writeFileDurably } from "../../identity/secret-file.js";
import type { Logger } from "../../log.js";
import { rm } from "../../process/files.js";
import type { AgentBeat } from "../../streams/channels/agent-beats.js";
import { isConnected } from "../../streams/connection/connection.js";
import { keepsUp } from "../../streams/layout/replicas.js";
import { canChooseLeader } from "../../streams/connection/server-versions.js";
import { keptStreams, streamNames } from "../../streams/wire/subjects.js";
import type { LocalFiles } from "../local-files.js";
import { CopyReader, type Copy } from "./copy.js";
import { judge, type Leadership, type ReplicaAssessment } from "./verdict.js";

const timeout = 2000;
/** The pause after a read, so that a large or busy stream takes a small part of a core. */
const pause = { factor: 20, maxMs: 5000 };

export interface ReplicaOptions {
  readonly files: LocalFiles;
  readonly connection: NatsConnection;
  readonly peers: () => readonly AgentBeat[];
  /** Whether the server has confirmed a server.conf that isolates it. */
  readonly hasLoadedIsolation: () => boolean;
  readonly log: Logger;
}

export class ReplicaWatch {
  readonly reader: CopyReader;
  /** Undefined while it is unchecked. */
  copy: Copy | undefined;
  /** Whether the last check found the copy intact and complete, and no server damaged. */
  isSettled = false;
  readonly #options: ReplicaOptions;
  #verdict: ReplicaAssessment | undefined;
  #nextReadMs = 0;

  constructor(options: ReplicaOptions) {
    this.#options = options;
    this.reader = new CopyReader(streamFolder(activeStore(options.files.config), streamNames.keys));
  }

  /** For the heartbeat. A copy with an unconfirmed fault is neither intact nor damaged. */
  get report(): Pick<AgentBeat, "copy" | "damage"> {
    const copy = this.copy?.fault === undefined ? this.copy?.summary : undefined;
    return { copy, damage: this.#verdict?.damage };
  }

  /** Whether the running server is isolated, so that it has no file of the stream open. */
  get isIsolated(): boolean {
    const { connection, hasLoadedIsolation } = this.#options;
    const isOff = isConnected(connection) && connection.info?.jetstream !== true;
    return this.#verdict?.isolated !== undefined && isOff && hasLoadedIsolation();
  }

  /** Ends the isolation, because the copy is gone. */
  async forget(): Promise<void> {
    [this.copy, this.#verdict] = [undefined, {}];
    await rm(this.#options.files.path("isolated"), { force: true });
  }

  /** Call it about once a second, until the copy is settled. @throws what reading and writing throw */
  async check(): Promise<void> {
    this.isSettled = false;
    const { files, connection, peers, log } = this.#options;
    const marker = files.path("isolated");
    const saved = (await readIfPresent(marker))?.toString("utf8").split("\n");
    const isEmptied = !existsSync(raftFolder(activeStore(files.config), ""));
    if (saved !== undefined && isEmptied) return await this.forget();
    const before = (this.#verdict ??= {
      isolated: saved?.[0],
      damage: saved && (/^[ -~]{1,200}/.exec(saved[1] ?? "")?.[0] ?? "the cause is unknown"),
    });
    // A server that was killed removes its torn record when it starts.
    if (!isConnected(connection)) {
      [this.copy, this.#verdict] = [undefined, { ...before, pending: undefined }];
      return;
    }
    const startMs = performance.now();
    if (startMs < this.#nextReadMs) return;
    const copy = (this.copy = await this.reader.read().catch((error: unknown) => {
      this.copy = undefined;
      throw error;
    }));
    const endMs = performance.now();
    this.#nextReadMs = endMs + Math.min(pause.maxMs, pause.factor * (endMs - startMs));
    const led = await ((before.pending ?? before.damage)
      ? this.#ofAllStreams()
      : this.leadership());
    const seen = { copy, led, peers: peers(), isOnlyServer: files.config.hosts.length === 1 };
    this.#verdict = judge(before, seen, performance.now());
    const { damage: reason, isolated, pending } = this.#verdict;
    const isSuspect = (reason ?? pending) !== undefined || seen.peers.some(({ damage }) => damage);
    this.isSettled = !isSuspect && led?.last === copy.last;
    if (reason !== undefined && reason !== before.damage)
      log.error({ event: "replica-damaged", reason }, "this server's copy of THSM_KEY is damaged");
    if (isolated === saved?.[0]) return;
    if (isolated === undefined) await rm(marker);
    else await writeFileDurably(marker, `${isolated}\n${reason}\n`, 0o644);
  }

  /** Call it as often as `check`. A follower that catches up deletes what its leader lacks, so a gap waits for no verdict. */
  async handOver(): Promise<void> {
    const { files, connection, peers } = this.#options;
    const isUnfit = this.copy?.hasGap === true || this.#verdict?.damage !== undefined;
    if (!isUnfit && this.copy !== undefined) return;
    const { cluster, state } = (await this.info()) ?? {};
    // Reading a large copy takes minutes, and the leader's own count shows most gaps at once.
    if (!isUnfit && state?.messages === state?.last_seq) return;
    const { leader, replicas = [] } = cluster ?? {};
    const fit = replicas.filter(
      (one) => keepsUp(one) && !peers().some(({ server, damage }) => server === one.name && damage),
    );
    // Two servers with gaps must not keep choosing each other.
    const next = fit[Math.floor(Math.random() * fit.length)];
    if (leader !== files.config.name || next === undefined) return;
    const choice = JSON.stringify({ placement: { preferred: next.name } });
    const canChoose = canChooseLeader(connection.info?.version ?? "");
    await connection.request(keyStepDown, canChoose ? choice : "", { timeout });
  }

  /** Undefined without a leader. */
  async leadership(stream?: string): Promise<Leadership | undefined> {
    const { name } = this.#options.files.config;
    const { cluster, state } = (await this.info(stream)) ?? {};
    if (!cluster?.leader || state === undefined) return undefined;
    const up = [{ name: cluster.leader, lag: 0 }, ...(cluster.replicas ?? []).filter(keepsUp)];
    return {
      last: state.last_seq,
      isCurrent: up.some((one) => one.name === name && !one.lag),
      areOthersUp: up.filter((one) => one.name !== name).length >= 2,
    };
  }

  /** An isolation takes a replica from every stream. */
  async #ofAllStreams(): Promise<Leadership | undefined> {
    const all = await Promise.all(keptStreams.map((stream) => this.leadership(stream)));
    const keys = all[keptStreams.indexOf(streamNames.keys)];
    const lacksVote = this.#verdict?.isolated !== undefined && all.includes(undefined);
    if (keys === undefined || lacksVote) return undefined;
    return { ...keys, areOthersUp: all.every((one) => one?.areOthersUp) };
  }

  /** Undefined if NATS does not answer. */
  info(stream: string = streamNames.keys): Promise<Partial<StreamInfo> | undefined> {
    return this.#options.connection
      .request(`$JS.API.STREAM.INFO.${stream}`, "", { timeout })
      .then((reply) => reply.json<StreamInfo>())
      .catch(() => undefined);
  }
}
