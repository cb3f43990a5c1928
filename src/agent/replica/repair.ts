/**
 * @module Sets damaged copies of streams aside, so that NATS copies them again, and answers a peer that wants to do so.
 * A stream's Raft log goes with it, because its snapshot would make the gap again. The other streams stay.
 */
import { existsSync } from "node:fs";
import { statfs } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { repairRequest } from "../../deployment/agent-config.js";
import { activeStore, filesIn, raftFolder, streamFolder } from "../../deployment/server-store.js";
import { readIfPresent, syncDirectory, writeFileDurably } from "../../identity/secret-file.js";
import { mkdir, rename, rm } from "../../base/process/files.js";
import { damagedStreamsOf, type AgentBeat } from "../../streams/channels/agent-beats.js";
import { readCertificates } from "../../streams/connection/certificates.js";
import { endpointOf } from "../../streams/connection/greetings.js";
import { hourMs } from "../../base/util/durations.js";
import type { Copy } from "./copy.js";
import { answer, ask, obstacleTo, type Question } from "./evidence.js";
import { leaderInfo } from "./leadership.js";
import type { ReplicaOptions } from "./options.js";
import { commonEnd, isIntact } from "./verdict.js";
import type { ReplicaWatch } from "./watch.js";

/** The peers' time to read their copies. It doubles with each question that gets no sufficient answer. */
const questionMs = { first: 30_000, most: hourMs };
const notIsolated = "the server has yet to restart without JetStream";
const command = "thsm agent set --repair";

export class ReplicaRepair {
  /** What the last warning is about, as in `AgentState.repair`. */
  outcome = "";
  readonly #options: ReplicaOptions;
  readonly #watch: ReplicaWatch;
  #question: (Question & { readonly sinceMs: number; readonly lifeMs: number }) | undefined;
  #answer: { readonly question: string; readonly text: string | undefined } | undefined;

  constructor(options: ReplicaOptions, watch: ReplicaWatch) {
    this.#options = options;
    this.#watch = watch;
  }

  /** For the heartbeat. */
  get report(): Pick<AgentBeat, "question" | "answer"> {
    return { question: this.#question?.text, answer: this.#answer?.text };
  }

  /** Call it about once a second while a peer is damaged. @throws what reading throws */
  async answerPeer(): Promise<void> {
    const watch = this.#watch;
    const { files, peers } = this.#options;
    const { question } = peers().find((peer) => peer.question) ?? {};
    if (
      question === undefined ||
      !isIntact(watch.report) ||
      !watch.isFit ||
      !(await watch.leadership())?.isCurrent
    ) {
      this.#answer = undefined;
    } else if (question !== this.#answer?.question) {
      const tls = { certFile: files.tlsPath("server.crt"), keyFile: files.tlsPath("server.key") };
      const text = await answer(watch.reader.folder, question, tls, watch.counted.lines);
      this.#answer = { question, text };
    }
  }

  /** Call it after each check, never during one. Returns a warning. @throws HsmError, and what reading and writing throw */
  async pass(): Promise<string | undefined> {
    const marker = this.#options.files.path("repair");
    const state = (await readIfPresent(marker))?.toString("utf8");
    const { copy, report } = this.#watch;
    const refusal = this.#refusal(state);
    if (refusal !== undefined) this.#question = undefined;
    if (copy !== undefined && report.damage !== undefined) {
      const obstacle = refusal ?? (await this.#lackOfEvidence(copy)) ?? (await this.#setAside());
      this.outcome = repairRequest;
      return (
        obstacle &&
        `its copy of ${damagedStreamsOf(report).join(", ")} is damaged (${report.damage}), and is not replaced, because ${obstacle}. See docs/repair/troubleshooting.md, “A NATS server's store is damaged”`
      );
    }
    if (state === repairRequest && isIntact(report) && this.#watch.isFit) await rm(marker);
    this.outcome = state === repairRequest ? "" : (state ?? "");
    if (this.outcome === "") return undefined;
    return `its copy of a stream was damaged, and ${state} has what was set aside: check the disk, then run ${command} to permit the next repair`;
  }

  #refusal(state: string = repairRequest): string | undefined {
    const { files, peers } = this.#options;
    if (peers().filter(isIntact).length < 2)
      return "fewer than two other servers report intact copies";
    if (!this.#watch.isIsolated) return notIsolated;
    if (!files.config.tls) return "servers without TLS cannot authenticate their evidence";
    if (state === repairRequest) return undefined;
    return `it was damaged before: check the disk, then run ${command}`;
  }

  async #lackOfEvidence(copy: Copy): Promise<string | undefined> {
    const { files, peers } = this.#options;
    if (!copy.isReadable) return "an unreadable file may have entries that the others lack";
    const { sinceMs = 0, lifeMs = 0 } = this.#question ?? {};
    if (this.#question === undefined || performance.now() > sinceMs + lifeMs) {
      const end = commonEnd(peers());
      const question = await ask(this.#watch.reader.folder, copy, end);
      // An entry usually takes less than a millisecond.
      const longerMs = Math.max(questionMs.first + end, Math.min(questionMs.most, 2 * lifeMs));
      this.#question = { ...question, sinceMs: performance.now(), lifeMs: longerMs };
    }
    const servers = files.cluster.servers.filter(
      (one) => endpointOf(one).host !== files.config.host,
    );
    const authorities = await readCertificates(files.tlsPath("ca.crt"));
    const counted = new Map(this.#watch.counted.damaged.map(([name, one]) => [name, one.counters]));
    const question = { ...this.#question, counted };
    return obstacleTo(question, peers().filter(isIntact), { servers }, authorities);
  }

  /** If the agent dies here, each copy is whole in one of its two places. */
  async #setAside(): Promise<string | undefined> {
    const { files, connection, log } = this.#options;
    const [streams, store] = [damagedStreamsOf(this.#watch.report), activeStore(files.config)];
    const folders: string[] = [];
    for (const stream of streams) {
      const group = (await leaderInfo(connection, stream))?.cluster?.raft_group ?? "";
      if (!/^S-R\d+F-\w+$/.test(group)) return `NATS does not name the Raft group of ${stream}`;
      folders.push(raftFolder(store, group), streamFolder(store, stream));
    }
    const moved = folders.filter((one) => existsSync(one));
    const stored = (await Promise.all(moved.map(filesIn))).flat();
    const { bavail, bsize } = await statfs(store);
    if (bavail * bsize < 2 * stored.reduce((sum, { size }) => sum + size, 0))
      return `${store} has no room for a second copy`;
    if (!this.#watch.isIsolated) return notIsolated;
    const path = join(store, `damaged-${new Date().toISOString().replaceAll(":", "")}`);
    this.#question = undefined;
    await mkdir(path, { mode: 0o700 });
    await writeFileDurably(files.path("repair"), path, 0o644);
    for (const folder of moved) await rename(folder, join(path, basename(folder)));
    for (const folder of [path, store, ...moved.map(dirname)]) await syncDirectory(folder);
    log.warn(
      { event: "replica-set-aside", path, streams },
      "the server will copy these streams from the others",
    );
    await this.#watch.forget();
    return undefined;
  }
}
