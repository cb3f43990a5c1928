/**
 * @module Monitors a NATS connection, and switches to another server if the current one is silent or its
 * streams have no leader. The library alone needs half a minute to notice, and then redials the same server
 * first.
 */
import { Socket } from "node:net";
import type { NatsConnection, NatsConnectionImpl } from "nats";
import type { Logger } from "../log.js";
import { describeFailure, explainFailure } from "./connect-failure.js";
import { greetings } from "./greetings.js";

/** Time is counted in ticks, so that a pause of this process does not count as the server's silence. */
const tickMs = 500;
/** Silence tolerated with and without another server to switch to. A busy server is better than none. */
const silentTicks = 5;
const silentTicksAlone = 20;
/**
 * How long the streams may fail to respond. The limit doubles after each switch that does not help. A switch
 * requires another server that greets, because this one may lack a leader only because all others are down.
 */
const unansweredTicks = 6;
const mostUnansweredTicks = 120;
/** A request counts as pending for this long after it was last sent. */
const openTicks = 4;
/**
 * If successive servers are silent, the network may be slow. The timeout then doubles until a connection has
 * lasted this long.
 */
const lastingMs = 30_000;
/** A request after a pause this long is unrelated to the earlier ones. */
const pauseTicks = 120;
/** Initial dial timeout. After repeated failures it grows to `maxDialMs`. */
export const dialMs = 2000;
const mostDialMs = 10_000;
const greetMs = 1000;

/** Tracks one caller's requests that only a stream's leader can answer. */
export class Doubt {
  /** For how many ticks requests have been pending without any response. */
  ticks = 0;
  #sinceAsked = openTicks;
  readonly #onAnswer: () => void;

  constructor(onAnswer: () => void) {
    this.#onAnswer = onAnswer;
  }

  asked(): void {
    if (this.#sinceAsked > pauseTicks) this.ticks = 0;
    this.#sinceAsked = 0;
  }

  answered(): void {
    this.ticks = 0;
    this.#sinceAsked = openTicks;
    this.#onAnswer();
  }

  tick(): void {
    if (this.#sinceAsked++ < openTicks) this.ticks++;
  }
}

/** The library's implementation class exposes the server list and the socket, which its interface hides. */
export type Watched = NatsConnection & NatsConnectionImpl;
type Server = ReturnType<Watched["protocol"]["servers"]["getCurrentServer"]>;

const links = new WeakMap<NatsConnection, Link>();

/** Undefined for a connection that is not monitored. */
export function linkOf(connection: NatsConnection): Link | undefined {
  return links.get(connection);
}

export class Link {
  /** Why the last attempt to reconnect failed. */
  failure: string | undefined;
  /** The server has refused a subscription to this login's inbox. */
  isDeaf = false;
  readonly #logged = new Set<string>();
  readonly #connection: Watched;
  readonly #log: Logger;
  readonly #timer: NodeJS.Timeout;
  readonly #doubts: Doubt[] = [];
  readonly #onBack: (() => void)[] = [];
  #received = 0;
  #isPinged = false;
  #silence = 0;
  #patience = 1;
  #unansweredPatience = unansweredTicks;
  #isLooking = false;
  #dials = 0;
  #sinceMs = performance.now();

  /** `servers` are those that the configuration names. */
  constructor(connection: Watched, servers: readonly string[], log: Logger) {
    this.#connection = connection;
    this.#log = log;
    const known = connection.protocol.servers;
    const listed = new Set(known.getServers().map(({ src }) => src));
    // The library drops servers that did not respond at the start.
    for (const one of servers.filter((server) => !listed.has(server))) {
      known.addServer(one);
      // Otherwise a server given by IP address would need a certificate for the current server's name.
      Object.assign(known.getServers().at(-1) ?? {}, { tlsName: "" });
    }
    this.#putOthersFirst();
    this.#watchDials();
    this.#timer = setInterval(() => this.#tick(), tickMs).unref();
    void connection.closed().finally(() => clearInterval(this.#timer));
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
  doubt(): Doubt {
    const doubt = new Doubt(() => (this.#unansweredPatience = unansweredTicks));
    this.#doubts.push(doubt);
    return doubt;
  }

  /** Calls back after each reconnect. Messages that were in flight are lost. */
  onBack(back: () => void): void {
    this.#onBack.push(back);
  }

  /** Call this for each of the library's attempts to reconnect. */
  dialing(): void {
    this.#dials += 1;
    const rounds = Math.floor(this.#dials / this.#connection.protocol.servers.length());
    this.#connection.protocol.options.timeout = Math.min(mostDialMs, dialMs * 2 ** rounds);
  }

  /**
   * Call this on each disconnect. If a connection closes during login, as when a server is stopping, the
   * library would otherwise wait for the login to time out.
   */
  lost(): void {
    const { transport, connectError } = this.#connection.protocol;
    if (!transport.isClosed) return;
    // With TLS 1.3, a server rejects a certificate only after the handshake.
    connectError?.(
      transport.closeError ?? new Error("the server closed the connection during login"),
    );
  }

  /** Call this after a successful reconnect. */
  back(): void {
    this.failure = undefined;
    this.isDeaf = false;
    this.#logged.clear();
    this.#dials = 0;
    this.#sinceMs = performance.now();
    this.#connection.protocol.options.timeout = dialMs;
    this.#putOthersFirst();
    for (const back of this.#onBack) back();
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
    if (!this.isConnected) {
      this.#silence = 0;
      return;
    }
    if (this.ageMs > lastingMs) this.#patience = 1;
    const isAlone = this.#connection.protocol.servers.length() < 2;
    this.#listen();
    if (this.#silence > (isAlone ? silentTicksAlone : silentTicks * this.#patience)) {
      this.#patience = this.ageMs < lastingMs ? 2 : 1;
      this.#log.warn(
        { event: "nats-server-is-silent", server: this.#server },
        "NATS server does not respond; reconnecting",
      );
      this.#leave();
      return;
    }
    for (const doubt of this.#doubts) doubt.tick();
    if (isAlone || this.#doubts.every(({ ticks }) => ticks < this.#unansweredPatience)) return;
    if (!this.#isLooking) void this.#lookAround();
  }

  async #lookAround(): Promise<void> {
    const { servers } = this.#connection.protocol;
    const present = servers.getCurrentServer();
    const others = servers.getServers().filter((server) => server !== present);
    this.#isLooking = true;
    const found = await Promise.any(
      others.map(async (server) => {
        const [greeting] = await greetings([`nats://${server.listen}`], greetMs);
        if (greeting?.absence !== undefined) throw new Error(greeting.absence);
        return server;
      }),
    ).catch(() => undefined);
    this.#isLooking = false;
    // A response may have arrived meanwhile, or the connection may have changed.
    const isAnswered = this.#doubts.every(({ ticks }) => ticks < this.#unansweredPatience);
    if (found === undefined || isAnswered || !this.isConnected) return;
    if (servers.getCurrentServer() !== present) return;
    this.#unansweredPatience = Math.min(mostUnansweredTicks, 2 * this.#unansweredPatience);
    this.#log.warn(
      { event: "nats-server-has-no-leader-for-the-streams", server: this.#server },
      "NATS server has no leader for the streams; switching to another server",
    );
    this.#leave(found);
  }

  /** Any inbound bytes are a sign of life, because the reply to a ping may be queued behind much other data. */
  #listen(): void {
    const { inBytes } = this.#connection.protocol;
    if (inBytes !== this.#received) this.#silence = 0;
    this.#received = inBytes;
    this.#silence += 1;
    if (this.#isPinged) return;
    this.#isPinged = true;
    this.#connection
      .flush()
      .then(() => (this.#silence = 0))
      // The connection was lost meanwhile.
      .catch(() => undefined)
      .finally(() => (this.#isPinged = false));
  }

  get #server(): string {
    return this.#connection.protocol.servers.getCurrentServer().toString();
  }

  #leave(next?: Server): void {
    this.#silence = 0;
    for (const doubt of this.#doubts) doubt.ticks = 0;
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
    const present = servers.getCurrentServer();
    const rank = (server: Server): number => {
      if (server === first) return -1;
      if (server === present) return 2;
      return server.reconnects > 0 ? 1 : 0;
    };
    servers.getServers().sort((a, b) => rank(a) - rank(b));
  }
}
