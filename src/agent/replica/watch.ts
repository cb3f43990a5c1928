/**
 * @module Checks this server's copies of the kept streams, because NATS never compares replicas. A damaged server is isolated: it
 * restarts without JetStream, and only routes its members' messages. Nothing less keeps a replica out of elections.
 */
import { existsSync } from "node:fs";
import { activeStore, raftFolder, streamFolder } from "../../deployment/server-store.js";
import { readIfPresent, writeFileDurably } from "../../identity/secret-file.js";
import { rm } from "../../base/process/files.js";
import { damagedStreamsOf, type AgentBeat } from "../../streams/channels/agent-beats.js";
import { isConnected } from "../../streams/connection/connection.js";
import { rotatedStreams } from "../../streams/layout/eviction.js";
import { keptStreams, streamNames } from "../../streams/wire/subjects.js";
import { CopyReader, type Copy } from "./copy.js";
import { CounterWatch } from "./counter-watch.js";
import { countersIn, isFuller, type Counters } from "./counters.js";
import { isolationIn, markerOf } from "./isolation-marker.js";
import { leaderInfo, leadershipOf, stepDown } from "./leadership.js";
import type { ReplicaOptions } from "./options.js";
import { judge, type Leadership, type ReplicaAssessment } from "./verdict.js";

/** The pause after a read, so that a large or busy stream takes a small part of a core. */
const pause = { factor: 20, maxMs: 5000 };

export class ReplicaWatch {
  readonly reader: CopyReader;
  readonly counted: CounterWatch;
  /** Of THSM_KEY. Undefined while it is unchecked. */
  copy: Copy | undefined;
  /** Whether the last check found the copy intact and complete, and no server damaged. */
  isSettled = false;
  readonly #options: ReplicaOptions;
  #verdict: ReplicaAssessment | undefined;
  #nextReadMs = 0;
  /** The run of the server in which it has last left each stream to a peer with unknown counters. */
  readonly #leftIn = new Map<string, string | undefined>();

  constructor(options: ReplicaOptions) {
    this.#options = options;
    this.counted = new CounterWatch(options);
    this.reader = new CopyReader(streamFolder(activeStore(options.files.config), streamNames.keys));
  }

  /** For the heartbeat. A copy with an unconfirmed fault is neither intact nor damaged. */
  get report(): Pick<AgentBeat, "copy" | "damage" | "damagedStreams" | "counters"> {
    const copy = this.copy?.fault === undefined ? this.copy?.summary : undefined;
    const damaged = this.counted.damaged.map(([stream, { damage }]) => ({ stream, damage }));
    const { damage } = this.#verdict ?? {};
    if (damage !== undefined) damaged.unshift({ stream: streamNames.keys, damage });
    return {
      copy,
      counters: this.counted.lines,
      damage: damaged[0]?.damage,
      damagedStreams: damaged.length > 0 ? damaged.map(({ stream }) => stream) : undefined,
    };
  }

  /** Whether nothing speaks against this server as a leader. */
  get isFit(): boolean {
    return this.#verdict?.damage === undefined && this.counted.unfit.length === 0;
  }

  /** Whether a copy on this or another server is damaged, or may be. */
  get isSuspect(): boolean {
    const isPending = this.#verdict?.pending !== undefined;
    return !this.isFit || isPending || this.#options.peers().some(({ damage }) => damage);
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
    this.counted.copies.clear();
    await rm(this.#options.files.path("isolated"), { force: true });
  }

  /** Call it about once a second, until the copy is settled. @throws what reading and writing throw */
  async check(): Promise<void> {
    this.isSettled = false;
    const { files, connection, peers, log } = this.#options;
    const marker = files.path("isolated");
    const saved = (await readIfPresent(marker))?.toString("utf8");
    const isEmptied = !existsSync(raftFolder(activeStore(files.config), ""));
    if (saved !== undefined && isEmptied) return await this.forget();
    const before = (this.#verdict ??= this.#resume(saved));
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
    const isOtherDamaged = this.counted.damaged.length > 0;
    const led = await (isOtherDamaged || (before.pending ?? before.damage)
      ? this.#ofAllStreams()
      : this.leadership());
    const seen = { copy, led, peers: peers(), isOnlyServer: files.config.hosts.length === 1 };
    this.#verdict = judge(before, { ...seen, isOtherDamaged }, performance.now());
    const { damage: reason, isolated } = this.#verdict;
    this.isSettled = !this.isSuspect && led?.last === copy.last;
    if (reason !== undefined && reason !== before.damage)
      log.error(
        { event: "replica-damaged", stream: streamNames.keys, reason },
        "this server's copy of a stream is damaged",
      );
    if (isolated === undefined) {
      if (saved !== undefined) await rm(marker);
    } else if (saved === undefined || before.isolated === undefined) {
      // One accident may have hit several streams, and the server gets only one repair.
      for (const [stream, one] of this.counted.copies)
        if (one.isUnfit)
          this.counted.copies.set(stream, { ...one, damage: one.damage ?? one.pending?.text });
      const text = markerOf({ isolated, damage: reason, counted: this.counted.damaged });
      await writeFileDurably(marker, text, 0o644);
    }
  }

  #resume(marker: string | undefined): ReplicaAssessment {
    if (marker === undefined) return {};
    const { counted, ...verdict } = isolationIn(marker);
    for (const [stream, copy] of counted) this.counted.copies.set(stream, copy);
    return verdict;
  }

  /** Checks the large streams, and returns a warning while their damage is likely but unconfirmed. @throws as `CounterWatch.check` */
  async count(): Promise<string | undefined> {
    // The marker has the counters of an isolation, also while the server has yet to stop.
    if (this.#verdict?.isolated === undefined) await this.counted.check();
    else this.counted.lines = undefined;
    // A follower that is merely slow can look short for a moment, which deserves no warning.
    const doubted = [...this.counted.copies]
      .filter(([, { isLikely, damage }]) => isLikely === true && damage === undefined)
      .map(([stream]) => stream);
    if (doubted.length === 0) return undefined;
    return `its copy of ${doubted.join(", ")} may lack entries: do not restart another server until the agents have compared their copies`;
  }

  /** Call it as often as `check`. A follower that catches up deletes what its leader lacks, so a gap waits for no verdict. */
  async handOver(): Promise<void> {
    const { files, connection } = this.#options;
    const isUnfit = this.copy?.hasGap === true || this.#verdict?.damage !== undefined;
    if (!isUnfit && this.copy !== undefined) return;
    const { cluster, state } = (await leaderInfo(connection, streamNames.keys)) ?? {};
    // Reading a large copy takes minutes, and the leader's own count shows most gaps at once.
    if (!isUnfit && state?.messages === state?.last_seq) return;
    if (cluster?.leader !== files.config.name) return;
    const fit = cluster.replicas?.filter(({ name }) => !this.#isDamagedOn(name, streamNames.keys));
    await stepDown(connection, streamNames.keys, fit ?? []);
  }

  /** As `handOver`, for the large streams. Call it after `count`. */
  async handOverCounted(): Promise<void> {
    const { files, connection } = this.#options;
    if (files.config.hosts.length === 1 || connection.info?.jetstream !== true) return;
    await Promise.all(rotatedStreams.map((stream) => this.#leave(stream)));
  }

  async #leave(stream: string): Promise<void> {
    const { files, connection, peers } = this.#options;
    const copy = this.counted.lines && this.counted.copies.get(stream);
    const run = connection.info?.server_id;
    const countersOn = (name: string): Counters | undefined =>
      countersIn(peers().find(({ server }) => server === name)?.counters, stream);
    const isUnfit = this.counted.unfit.includes(stream);
    // A gap that cannot be compared may be on every server, so it causes only one election.
    const mayHaveGap =
      copy === undefined ||
      (copy.counters.missing > 0 &&
        peers().filter(({ counters }) => counters !== undefined).length < 2);
    if (copy?.isLeader === false) return;
    if (!isUnfit && (!mayHaveGap || this.#leftIn.get(stream) === run)) return;
    const { cluster, state } = (await leaderInfo(connection, stream)) ?? {};
    if (cluster?.leader !== files.config.name || !(isUnfit || state?.num_deleted)) return;
    const fit = cluster.replicas?.filter(({ name }) => {
      if (this.#isDamagedOn(name, stream)) return false;
      const theirs = countersOn(name);
      if (copy === undefined || theirs === undefined) return true;
      return isUnfit && isFuller(theirs, copy.counters);
    });
    if ((await stepDown(connection, stream, fit ?? [])) && !isUnfit) this.#leftIn.set(stream, run);
  }

  #isDamagedOn(server: string, stream: string): boolean {
    const beat = this.#options.peers().find((peer) => peer.server === server);
    return damagedStreamsOf(beat ?? {}).includes(stream);
  }

  /** Undefined without a leader. */
  leadership(stream: string = streamNames.keys): Promise<Leadership | undefined> {
    return leadershipOf(this.#options.connection, this.#options.files.config.name, stream);
  }

  /** An isolation takes a replica from every stream. */
  async #ofAllStreams(): Promise<Leadership | undefined> {
    const all = await Promise.all(keptStreams.map((stream) => this.leadership(stream)));
    const keys = all[keptStreams.indexOf(streamNames.keys)];
    const lacksVote = this.#verdict?.isolated !== undefined && all.includes(undefined);
    if (keys === undefined || lacksVote) return undefined;
    return { ...keys, areOthersUp: all.every((one) => one?.areOthersUp) };
  }
}
