/**
 * @module The signs of change that an agent can read without asking NATS: the stamps of its own files and of its server's store,
 * and the other agents' heartbeats. A sign proves nothing. It only makes the tasks run before their next poll.
 */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import type { AgentConfig } from "../deployment/agent-config.js";
import { activeStore, raftFolder, streamFolder } from "../deployment/server-store.js";
import { mayLogIn } from "../identity/membership.js";
import { isConnected } from "../streams/connection/connection.js";
import { rotatedStreams } from "../streams/layout/eviction.js";
import { streamNames } from "../streams/wire/subjects.js";
import { stampOf } from "../base/util/file-stamp.js";
import type { AgentContext } from "./session.js";

/** The paths to watch in a folder of message blocks. */
class Blocks {
  readonly #folder: string;
  readonly #count: number;
  #listed = { stamp: "", times: 0, paths: [] as string[] };

  /** It watches the newest `count` blocks. */
  constructor(stream: string, count: number) {
    this.#folder = join(stream, "msgs");
    this.#count = count;
  }

  get stamps(): string {
    const stamp = stampOf(this.#folder);
    const times = stamp === this.#listed.stamp ? this.#listed.times + 1 : 0;
    // A file that was created just after the first listing may have left the folder's stamp as it was.
    this.#listed = { stamp, times, paths: times < 2 ? this.#list() : this.#listed.paths };
    return [stamp, ...this.#listed.paths.map(stampOf)].join();
  }

  #list(): string[] {
    try {
      return readdirSync(this.#folder)
        .filter((name) => /^\d+\.blk$/.test(name))
        .toSorted((a, b) => parseInt(b, 10) - parseInt(a, 10))
        .slice(0, this.#count)
        .map((name) => join(this.#folder, name));
    } catch {
      return [];
    }
  }
}

interface Watched {
  readonly config: AgentConfig;
  readonly turn: number;
  readonly paths: readonly string[];
  readonly keys: Blocks;
  readonly rotated: readonly Blocks[];
}

export class Signs {
  readonly #context: AgentContext;
  #watched: Watched | undefined;
  /** The peers' copies of THSM_KEY, when one of them last differed from this server's. */
  #otherCopies = "";

  constructor(context: AgentContext) {
    this.#context = context;
  }

  /** Of settings, rosters, certificates, streams, consumers, the server and the other agents. */
  get ofChanges(): string {
    const { files, connection, livePeers, warnings } = this.#context;
    const { paths } = this.#current();
    const nowMs = Date.now();
    return JSON.stringify([
      paths.map(stampOf),
      files.cluster.roster?.hash,
      files.cluster.members.map((member) => mayLogIn(member, nowMs)),
      connection !== undefined && isConnected(connection) && connection.info?.client_id,
      connection?.info?.server_id,
      // The copies and counters follow the streams' entries, which have their own signs.
      livePeers?.().map((peer) =>
        Object.assign({}, peer, { unchangedMs: 0, counters: 0, copy: peer.copy !== undefined }),
      ),
      warnings.all,
    ]);
  }

  /** Of new entries of THSM_KEY, also those that only a peer has. A peer that reaches this server's copy shows nothing new. */
  get ofKeys(): string {
    const { replica, livePeers } = this.#context;
    const own = replica?.().copy;
    const copies = livePeers?.().flatMap(({ copy }) => copy ?? []) ?? [];
    if (copies.some((copy) => copy !== own)) this.#otherCopies = copies.join();
    return [this.#current().keys.stamps, this.#otherCopies].join();
  }

  /** Of new requests, shares and audit events. */
  get ofTraffic(): string {
    return this.#current()
      .rotated.map((blocks) => blocks.stamps)
      .join();
  }

  /** The store's location depends on the disk too, so it is derived again at each turn. */
  #current(): Watched {
    const { files, changes } = this.#context;
    const [{ config }, { turn }] = [files, changes];
    if (this.#watched?.config === config && this.#watched.turn === turn) return this.#watched;
    const store = activeStore(config);
    const folderOf = (stream: string): string => streamFolder(store, stream);
    const paths = [
      ...files.watched,
      // Each replicated stream and consumer has a folder here.
      raftFolder(store, ""),
      ...Object.values(streamNames).map((stream) => join(folderOf(stream), "meta.inf")),
      ...[streamNames.requests, streamNames.deals].map((stream) => join(folderOf(stream), "obs")),
    ];
    const keys = new Blocks(folderOf(streamNames.keys), Infinity);
    const rotated = rotatedStreams.map((stream) => new Blocks(folderOf(stream), 1));
    return (this.#watched = { config, turn, paths, keys, rotated });
  }
}
