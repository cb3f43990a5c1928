/**
 * @module What a NATS server says to whoever connects, before any login: whether it is there, its name and
 * version. So each server can be looked at, also while they make no cluster.
 */
import { connect, type Socket } from "node:net";
import { explainFailure, type FailureKind } from "./connect-failure.js";

export interface Greeting {
  /** As in cluster.toml. */
  readonly server: string;
  /** Absent when it does not greet. */
  readonly name?: string;
  readonly version?: string;
  /** Only present if the server runs without JetStream. */
  readonly hasJetStream?: false;
  /** Why it is taken to be away. */
  readonly absence?: string;
  readonly failure?: FailureKind;
}

const defaultPort = 4222;
/** Far more than a server of a large cluster says. */
const longest = 1 << 20;

/** Asks all of them at once; none takes longer than `answerMs`. */
export async function greetings(servers: readonly string[], answerMs: number): Promise<Greeting[]> {
  return await Promise.all(servers.map((server) => greetingOf(server, answerMs)));
}

/** `host:port`, as people know a server. */
export function addressOf(server: string): string {
  const { hostname, port } = new URL(server);
  return `${hostname}:${port || defaultPort}`;
}

/**
 * The error of a server that has reached max_connections. It follows the greeting in plain text, so a client that starts
 * TLS sees only a failed handshake.
 */
export async function limitErrorOf(server: string, answerMs: number): Promise<Error | undefined> {
  const { hostname, port } = new URL(server);
  const host = hostname.replaceAll(/[[\]]/g, "");
  const socket = connect({ host, port: Number(port || defaultPort) });
  const timer = setTimeout(() => socket.destroy(), answerMs);
  let tail = "";
  socket.on("error", () => undefined);
  socket.on("data", (part: Buffer) => (tail = (tail + part.toString("latin1")).slice(-200)));
  await new Promise((resolve) => socket.once("close", resolve));
  clearTimeout(timer);
  const [, said] = /-ERR '(maximum connections exceeded)'/i.exec(tail) ?? [];
  return said === undefined ? undefined : new Error(said);
}

async function greetingOf(server: string, answerMs: number): Promise<Greeting> {
  const { hostname, port } = new URL(server);
  const host = hostname.replaceAll(/[[\]]/g, "");
  const socket = connect({ host, port: Number(port || defaultPort) });
  try {
    return { server, ...parseGreeting(await firstLine(socket, answerMs)) };
  } catch (error) {
    const { kind, cause } = explainFailure(error);
    return { server, absence: cause, failure: kind };
  } finally {
    socket.destroy();
  }
}

/** A server that is frozen is connected to, by its kernel, and says nothing. */
function firstLine(socket: Socket, answerMs: number): Promise<string> {
  return new Promise((resolve, reject) => {
    let text = "";
    const timer = setTimeout(() => reject(new Error("no response")), answerMs);
    const fail = (error: Error): void => {
      clearTimeout(timer);
      reject(error);
    };
    socket.setEncoding("utf8");
    socket.on("error", fail);
    socket.on("close", () => fail(new Error("connection closed by the server")));
    socket.on("data", (part: string) => {
      text += part;
      const end = text.indexOf("\n");
      if (end < 0 && text.length < longest) return;
      clearTimeout(timer);
      resolve(text.slice(0, end));
    });
  });
}

function parseGreeting(line: string): Pick<Greeting, "name" | "version" | "hasJetStream"> {
  const [, json] = /^INFO (\{.*\})/.exec(line) ?? [];
  if (json === undefined) throw new Error("not a NATS server");
  const info: unknown = JSON.parse(json);
  const name = textOf(info, "server_name");
  const version = textOf(info, "version");
  const isStoring = info instanceof Object && Reflect.get(info, "jetstream") === true;
  return {
    ...(name === undefined ? {} : { name }),
    ...(version === undefined ? {} : { version }),
    ...(isStoring ? {} : { hasJetStream: false }),
  };
}

function textOf(info: unknown, field: string): string | undefined {
  const value: unknown = typeof info === "object" && info !== null && Reflect.get(info, field);
  return typeof value === "string" ? value : undefined;
}
