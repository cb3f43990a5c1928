/**
 * @module Monitors a NATS connection, and switches to another server if the current one is silent or distant, or its
 * streams have no leader. The library alone needs half a minute to notice, and then redials the same server
 * first.
 */
import { Socket } from "node:net";
import type { NatsConnection, NatsConnectionImpl } from "nats";
import type { Logger } from "../../base/log.js";
import { every } from "../../base/util/every.js";
import { describeFailure, explainFailure } from "./connect-failure.js";
import { greetings } from "./greetings.js";
import { nearerServer, SearchSchedule } from "./nearest.js";
import type { LeaderProbe } from "../access/probe.js";

/** Time is counted in ticks, so that a pause of this process does not count as the server's silence. */
const tickMs = 500;
/** Silence tolerated with and without another server to switch to. A busy server is better than none. */
const silentTicks = 5;
const singleServerSilentTicks = 20;
/** The link pings after this much silence, which leaves the server most of the tolerated time to respond. */
const pingTicks = 2;
const singleServerPingTicks = 6;
/** A busy link pings this often, to measure the server's distance. */
const distanceTicks = 10;
/**
 * How long the streams may fail to respond. The limit doubles after each switch that does not help. A switch
 * requires another server that greets, because this one may lack a leader only because all others are down.
 */
const unansweredTicks = 6;
const maxUnansweredTicks = 120;
/** A request counts as pending for this long after it was last sent. */
const openTicks = 4;
/**
 * If successive servers are silent, the network may be slow. The timeout then doubles until a connection has
 * lasted this long.
 */
const stableMs = 30_000;
/** A request after a pause this long is unrelated to the earlier ones. */
const pauseTicks = 120;
/** After this long without a response from a stream's leader, the link asks for one. */
const idleTicks = 10;
/** Initial dial timeout. After repeated failures it grows to `maxDialMs`. */
export const dialMs = 2000;
const maxDialMs = 10_000;
const greetMs = 1000;
export const retryMs = 250;
/** Each attempt occupies one of the server's connections, so a member whose login is refused this often dials slowly. */
const maxRejections = 8;
const rejectedWaitMs = 3000;

/** Tracks one caller's requests that only a stream's leader can answer. */
export class LeaderRequests {
  /** For how many ticks requests have been pending without any response. */
  ticks = 0;
  #sinceSent = openTicks;
  readonly #onAnswer: () => void;

  constructor(onAnswer: () => void) {
    this.#onAnswer = onAnswer;
  }

  sent(): void {
    if (this.#sinceSent > pauseTicks) this.ticks = 0;
    this.#sinceSent = 0;
  }

  answered(): void {
    this.ticks = 0;
    this.#sinceSent = openTicks;
    this.#onAnswer();
  }

  tick(): void {
    if (this.#sinceSent++ < openTicks) this.ticks++;
  }
}

/** The library's implementation class exposes the server list and the socket, which its interface hides. */
type MonitoredConnection = NatsConnection & NatsConnectionImpl;
type Server = ReturnType<MonitoredConnection["protocol"]["servers"]["getCurrentServer"]>;

const links = new WeakMap<NatsConnection, Link>();

/** Undefined for a connection that is not monitored. */
export function linkOf(connection: NatsConnection): Link | undefined {
  return links.get(connection);
}

export class Link {
  /** Why the last attempt to reconnect failed. */
  failure: string | undefined;
  /** The server has refused a subscription to this login's inbox. */
  isInboxDenied = false;
  readonly #logged = new Set<string>();
  readonly #connection: MonitoredConnection;
  readonly #log: Logger;
  readonly #trackers: LeaderRequests[] = [];
  readonly #onReconnect: (() => void)[] = [];
  readonly #searches = new SearchSchedule();
  #received = 0;
  #isPinged = false;
  #sincePing = distanceTicks;
  #silence = 0;
  #silenceFactor = 1;
  #unansweredLimit = unansweredTicks;
  #isProbing = false;
  readonly #idleRequests = this.trackLeaderRequests();
  #probe: LeaderProbe | undefined;
  #sinceAnswer = 0;
  #isAsking = false;
  #dials = 0;
  #rejections = 0;
  #sinceMs = performance.now();

  /** `servers` are those that the configuration names. Without `probe`, an idle link stays on a leaderless server. */
  constructor(
    connection: MonitoredConnection,
    servers: readonly string[],
    log: Logger,
    probe?: LeaderProbe,
  ) {
    this.#probe = probe;
    this.#connection = connection;
    this.#log = log;
    const known = connection.protocol.servers;
    const listed = new Set(known.getServers().map(({ src }) => src));
    // The library drops servers that did not respond at the start.
    for (const one of servers.filter((server) => !listed.has(server))) known.addServer(one);
    this.#putOthersFirst();
    this.#watchDials();
    void connection.closed().finally(every(tickMs, () => this.#tick()));
    links.set(connection, this);
  }

  get isConnected(): boolean {
    return this.#connection.protocol.connected;
  }

  /** Age of the current connection. */
  get ageMs(): number {
    return performance.now() - this.#sinceMs;
  }

  /** Returns a tracker for requests to a stream's leader. If they go unanswered, the link switches servers. */
  trackLeaderRequests(): LeaderRequests {
    const tracker = new LeaderRequests(() => {
      this.#unansweredLimit = unansweredTicks;
      this.#sinceAnswer = 0;
      // Under load, other responses may overtake the probe's.
      this.#idleRequests.ticks = 0;
    });
    this.#trackers.push(tracker);
    return tracker;
  }

  /** Calls back after each reconnect. Messages that were in flight are lost. */
  onReconnect(callback: () => void): void {
    this.#onReconnect.push(callback);
  }

  /** Call this for each of the library's attempts to reconnect. */
  dialing(): void {
    this.#dials += 1;
    const rounds = Math.floor(this.#dials / this.#connection.protocol.servers.length());
    this.#connection.protocol.options.timeout = Math.min(maxDialMs, dialMs * 2 ** rounds);
  }

  /** Call this after a successful reconnect. */
  reconnected(): void {
    this.failure = undefined;
    this.isInboxDenied = false;
    this.#logged.clear();
    this.#searches.pause();
    this.#dials = 0;
    this.#rejections = 0;
    this.#connection.protocol.options.reconnectTimeWait = retryMs;
    this.#sinceMs = performance.now();
    this.#connection.protocol.options.timeout = dialMs;
    this.#putOthersFirst();
    for (const callback of this.#onReconnect) callback();
  }

  /** The library retries without reporting why it fails, which may be a certificate that expired long ago. */
  #watchDials(): void {
    const { protocol } = this.#connection;
    const dial = protocol.dial.bind(protocol);
    protocol.dial = (server) =>
      dial(server).catch((error: unknown) => {
        const servers = [server.listen];
        const { kind, cause, advice } = explainFailure(error);
        this.failure = describeFailure(servers, error);
        if (kind === "login" && ++this.#rejections >= maxRejections)
          protocol.options.reconnectTimeWait = rejectedWaitMs;
        if (!this.#logged.has(`${server.listen} ${kind}`) && !this.#connection.isClosed()) {
          this.#log.warn(
            { event: "cannot-connect-to-nats", servers, error: `${cause}; ${advice}` },
            "cannot connect to NATS",
          );
        }
        this.#logged.add(`${server.listen} ${kind}`);
        throw error;
      });
  }

  #tick(): void {
    // The library spaces its dials by the wall clock. If that is set back, it would wait until the old time returns.
    for (const server of this.#connection.protocol.servers.getServers())
      server.lastConnect = Math.min(server.lastConnect, Date.now());
    if (!this.isConnected) {
      this.#silence = 0;
      return;
    }
    if (this.ageMs > stableMs) this.#silenceFactor = 1;
    const isAlone = this.#connection.protocol.servers.length() < 2;
    this.#checkLiveness(isAlone);
    if (this.#silence > (isAlone ? singleServerSilentTicks : silentTicks * this.#silenceFactor)) {
      this.#silenceFactor = this.ageMs < stableMs ? 2 : 1;
      this.#log.warn(
        { event: "nats-server-is-silent", server: this.#server },
        "NATS server does not respond; reconnecting",
      );
      this.#disconnect();
      return;
    }
    if (!isAlone && ++this.#sinceAnswer >= idleTicks) void this.#askForLeader();
    for (const tracker of this.#trackers) tracker.tick();
    if (isAlone || this.#trackers.every(({ ticks }) => ticks < this.#unansweredLimit)) return;
    if (!this.#isProbing) void this.#switchIfPossible();
  }

  async #askForLeader(): Promise<void> {
    if (this.#probe === undefined || this.#isAsking) return;
    this.#isAsking = true;
    this.#idleRequests.sent();
    const outcome = await this.#probe(this.#connection);
    this.#isAsking = false;
    if (outcome === "denied") this.#probe = undefined;
    if (outcome !== "leaderless") this.#idleRequests.answered();
  }

  async #switchIfPossible(): Promise<void> {
    const { servers } = this.#connection.protocol;
    const current = servers.getCurrentServer();
    const others = servers.getServers().filter((server) => server !== current);
    this.#isProbing = true;
    const found = await Promise.any(
      others.map(async (server) => {
        const [greeting] = await greetings([`nats://${server.listen}`], greetMs);
        if (greeting?.absence !== undefined) throw new Error(greeting.absence);
        return server;
      }),
    ).catch(() => undefined);
    this.#isProbing = false;
    // A response may have arrived meanwhile, or the connection may have changed.
    const isAnswered = this.#trackers.every(({ ticks }) => ticks < this.#unansweredLimit);
    if (found === undefined || isAnswered || !this.isConnected) return;
    if (servers.getCurrentServer() !== current) return;
    this.#unansweredLimit = Math.min(maxUnansweredTicks, 2 * this.#unansweredLimit);
    this.#log.warn(
      { event: "nats-server-has-no-leader-for-the-streams", server: this.#server },
      "NATS server has no leader for the streams; switching to another server",
    );
    this.#disconnect(found);
  }

  async #moveNearer(): Promise<void> {
    const { servers } = this.#connection.protocol;
    const [all, sinceMs] = [servers.getServers(), this.#sinceMs];
    const server = await nearerServer(
      servers.getCurrentServer().listen,
      all.map(({ listen }) => listen),
    );
    if (server === undefined || !this.isConnected || this.#sinceMs !== sinceMs) return;
    this.#log.info({ event: "nats-server-is-nearer", server }, "switching to a nearer NATS server");
    this.#disconnect(all.find(({ listen }) => listen === server));
  }

  /** Any inbound bytes are a sign of life, because the reply to a ping may be queued behind much other data. */
  #checkLiveness(isAlone: boolean): void {
    const { inBytes } = this.#connection.protocol;
    if (inBytes !== this.#received) this.#silence = 0;
    this.#received = inBytes;
    this.#silence += 1;
    const isDue = isAlone
      ? this.#silence >= singleServerPingTicks
      : this.#silence >= pingTicks ||
        ++this.#sincePing >= distanceTicks ||
        this.#searches.isMeasuring;
    if (this.#isPinged || !isDue) return;
    [this.#isPinged, this.#sincePing] = [true, 0];
    const sentMs = performance.now();
    this.#connection
      .flush()
      .then(() => this.#pong(performance.now() - sentMs))
      // The connection was lost meanwhile.
      .catch(() => undefined)
      .finally(() => (this.#isPinged = false));
  }

  #pong(pingMs: number): void {
    this.#silence = 0;
    if (this.#searches.isDueAfter(pingMs)) void this.#moveNearer();
  }

  get #server(): string {
    return this.#connection.protocol.servers.getCurrentServer().toString();
  }

  #disconnect(next?: Server): void {
    this.#silence = 0;
    for (const tracker of this.#trackers) tracker.ticks = 0;
    const { transport } = this.#connection.protocol;
    this.#putOthersFirst(next);
    // The library would first wait for the server to read the buffered data, which may never happen.
    if ("socket" in transport && transport.socket instanceof Socket) transport.socket.destroy();
    else void this.#connection.reconnect();
  }

  /**
   * Sets the library's dial order: servers that failed recently go after the others, and the current one last.
   */
  #putOthersFirst(first?: Server): void {
    const { servers } = this.#connection.protocol;
    const current = servers.getCurrentServer();
    const rank = (server: Server): number => {
      if (server === first) return -1;
      if (server === current) return 2;
      return server.reconnects > 0 ? 1 : 0;
    };
    servers.getServers().sort((a, b) => rank(a) - rank(b));
  }
}
