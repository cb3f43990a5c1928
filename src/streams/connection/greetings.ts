/**
 * @module Reads the INFO greeting that a NATS server sends before login. It shows each server's reachability,
 * name and version, even while the servers do not form a cluster.
 */
import { connect, type Socket } from "node:net";
import { omitUndefined } from "../../base/util/defined-fields.js";
import { explainFailure, type FailureKind } from "./connect-failure.js";

export interface Greeting {
  /** As in cluster.toml. */
  readonly server: string;
  /** Absent if the server sent no greeting. */
  readonly name?: string;
  readonly version?: string;
  /** Only present if the server runs without JetStream. */
  readonly hasJetStream?: false;
  /** Why the server counts as unreachable. */
  readonly absence?: string;
  readonly failure?: FailureKind;
}

const defaultPort = 4222;
/** Far longer than the greeting of a server in a large cluster. */
const longest = 1 << 20;

/** Queries all servers concurrently, each with a timeout of `timeoutMs`. */
export async function greetings(
  servers: readonly string[],
  timeoutMs: number,
): Promise<Greeting[]> {
  return await Promise.all(servers.map((server) => greetingOf(server, timeoutMs)));
}

/** The arguments of a TCP connection to the server. An IPv6 address has no brackets. */
export function endpointOf(server: string): { host: string; port: number } {
  const { hostname, port } = new URL(server);
  return { host: hostname.replaceAll(/[[\]]/g, ""), port: Number(port || defaultPort) };
}

/** `host:port`, for display. */
export function addressOf(server: string): string {
  const { hostname, port } = new URL(server);
  return `${hostname}:${port || defaultPort}`;
}

/**
 * The error of a server that has reached max_connections. It follows the greeting in plain text, so a client that starts
 * TLS sees only a failed handshake.
 */
export async function limitErrorOf(server: string, timeoutMs: number): Promise<Error | undefined> {
  const socket = connect(endpointOf(server));
  const timer = setTimeout(() => socket.destroy(), timeoutMs);
  let tail = "";
  socket.on("error", () => undefined);
  socket.on("data", (part: Buffer) => (tail = (tail + part.toString("latin1")).slice(-200)));
  await new Promise((resolve) => socket.once("close", resolve));
  clearTimeout(timer);
  const [, reason] = /-ERR '(maximum connections exceeded)'/i.exec(tail) ?? [];
  return reason === undefined ? undefined : new Error(reason);
}

async function greetingOf(server: string, timeoutMs: number): Promise<Greeting> {
  const socket = connect(endpointOf(server));
  try {
    return { server, ...parseGreeting(await firstLine(socket, timeoutMs)) };
  } catch (error) {
    const { kind, cause } = explainFailure(error);
    return { server, absence: cause, failure: kind };
  } finally {
    socket.destroy();
  }
}

/** The kernel of a frozen server still accepts the connection, so a timeout is needed. */
function firstLine(socket: Socket, timeoutMs: number): Promise<string> {
  return new Promise((resolve, reject) => {
    let text = "";
    const timer = setTimeout(() => reject(new Error("no response")), timeoutMs);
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
  const hasStorage = info instanceof Object && Reflect.get(info, "jetstream") === true;
  return {
    ...omitUndefined({ name, version }),
    ...(hasStorage ? {} : { hasJetStream: false }),
  };
}

function textOf(info: unknown, field: string): string | undefined {
  const value: unknown = typeof info === "object" && info !== null && Reflect.get(info, field);
  return typeof value === "string" ? value : undefined;
}
