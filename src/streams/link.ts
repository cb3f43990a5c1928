/**
 * @module The watch over a connection to NATS. A server that is silent, or whose streams do not answer since it has lost
 * the other servers, is left for another one. The library alone notices neither before half a minute is over, and then
 * dials the same server first.
 */
import { Socket } from "node:net";
import type { NatsConnection, NatsConnectionImpl } from "nats";
import type { Logger } from "../log.js";
import { describeFailure, explainFailure } from "./connect-failure.js";
import { greetings } from "./greetings.js";

/** Silence is counted in half seconds that this process was there to listen. */
const tickMs = 500;
/** Of silence, with another server to go to, and without: then a busy one is better than none. */
const silentTicks = 5;
const silentTicksAlone = 20;
/**
 * Of streams that do not answer. Each server that is left in vain is given twice as long as the one before. None is left
 * but for one that greets: this one may have no leader because all others are away.
 */
const unansweredTicks = 6;
const mostUnansweredTicks = 120;
/** A question is open for so long after it was asked last. */
const openTicks = 4;
/** When one after the other is silent, it may be the way there: then a connection is given twice the time, until one has lasted. */
const lastingMs = 30_000;
/** Who asks again after such a pause has other questions. */
const pauseTicks = 120;
/** What a server has to take a connection, and has at most after many that failed. */
export const dialMs = 2000;
const mostDialMs = 10_000;
const greetMs = 1000;

/** Questions that only a stream's leader answers, of one asker. */
export class Doubt {
  /** For how many ticks they were open without any answer. */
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

/** The library's own class shows what its interface hides: which servers there are, and the socket. */
export type Watched = NatsConnection & NatsConnectionImpl;
type Server = ReturnType<Watched["protocol"]["servers"]["getCurrentServer"]>;

const links = new WeakMap<NatsConnection, Link>();

/** Undefined for a connection that nobody watches. */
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
    // Who did not answer at the start is forgotten by the library.
    for (const one of servers.filter((server) => !listed.has(server))) {
      known.addServer(one);
      // Else an address would have to show the certificate of the present server's name.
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

  /** Of the present connection. */
  get ageMs(): number {
    return performance.now() - this.#sinceMs;
  }

  /** Who asks a stream's leader tells this one, and may be given another server. */
  doubt(): Doubt {
    const doubt = new Doubt(() => (this.#unansweredPatience = unansweredTicks));
    this.#doubts.push(doubt);
    return doubt;
  }

  /** Calls back after each new connection: what was on its way is lost. */
  onBack(back: () => void): void {
    this.#onBack.push(back);
  }

  /** To be told of the library's tries to connect. */
  dialing(): void {
    this.#dials += 1;
    const rounds = Math.floor(this.#dials / this.#connection.protocol.servers.length());
    this.#connection.protocol.options.timeout = Math.min(mostDialMs, dialMs * 2 ** rounds);
  }

  /**
   * To be told of each connection that has ended. One that ends during its login, as with a server that is being stopped,
   * the library waits for until the time for it is over.
   */
  lost(): void {
    const { transport, connectError } = this.#connection.protocol;
    if (!transport.isClosed) return;
    // With TLS 1.3, a server rejects a certificate only after the handshake.
    connectError?.(
      transport.closeError ?? new Error("the server closed the connection during login"),
    );
  }

  /** To be told that a try was successful. */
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
    // There may have been an answer, or another connection, meanwhile.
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

  /** Whatever comes is a sign of life: an answer to a ping may have much to wait behind. */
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
    // The library would first wait until the server has taken what is written, which may be never.
    if ("socket" in transport && transport.socket instanceof Socket) transport.socket.destroy();
    else void this.#connection.reconnect();
  }

  /** The library dials them in this order: those that failed lately behind the others, the present one last. */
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
