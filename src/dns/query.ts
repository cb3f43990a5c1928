/**
 * @module Asks one DNS server many questions, over one TCP connection (RFC 7766), which no rate limit or truncation affects.
 * One further question shows whether UDP works.
 */
import { createSocket } from "node:dgram";
import { connect, isIP } from "node:net";
import { connect as connectTls } from "node:tls";
import { isExhaustion } from "../base/errors.js";
import { nameInWire, typeOf, wireOf } from "./names.js";

export interface Question {
  readonly name: string;
  readonly type: number;
}

export interface WireRecord {
  /** Lower-case and absolute. */
  readonly owner: string;
  readonly type: string;
  readonly ttl?: number;
  /** RDATA. The names in the common types are in canonical form (RFC 4034 §6.2). */
  readonly data: Buffer;
}

export interface Reply {
  readonly rcode: number;
  readonly isAuthoritative: boolean;
  /** Those of the answer and authority sections. */
  readonly records: readonly WireRecord[];
}

/** `silent` stands for a question without a usable reply, and undefined for one that this host had no time or no socket for. */
export type Answer = Reply | "silent" | undefined;

export interface Server {
  /** `ADDRESS`, `ADDRESS@PORT` or `ADDRESS@PORT@tls`. */
  readonly address: string;
  /** The address may belong to another host. */
  readonly mayBeRemote?: boolean;
  readonly isResolver?: boolean;
  /** The address to connect from, instead of the server's own. */
  readonly source?: string | undefined;
}

export const queryTypes = { ns: 2, soa: 6, txt: 16, ds: 43, dnskey: 48, nsec3param: 51 } as const;
export const rcodes = { noError: 0, servfail: 2, nxdomain: 3 } as const;

const headerBytes = 12;
/** BIND reads no further while it has 23 open queries. */
const mostOpen = 20;
const udpQueries = 5;
const recursionDesired = 0x01_00;
const checkingDisabled = 0x00_10;
/** An OPT record with the flag DNSSEC OK. */
const ednsRecord = Buffer.from("00002904d0000080000000", "hex");

export function isServerAddress(text: string): boolean {
  const [, host = "", port = "53"] = /^([^@]*)(?:@(\d{1,5})(?:@tls)?)?$/.exec(text) ?? [];
  return isIP(host) !== 0 && Number(port) > 0 && Number(port) <= 0xff_ff;
}

export function withTls(address: string): string {
  return `${address}${address.includes("@") ? "" : "@853"}@tls`;
}

/** The replies, in the order of the questions. */
export async function askServer(
  server: Server,
  questions: readonly Question[],
  { silenceMs = 5000, totalMs = 25_000 }: { silenceMs?: number; totalMs?: number } = {},
): Promise<Answer[]> {
  const replies: Answer[] = questions.map(() => undefined);
  const endMs = performance.now() + totalMs;
  // Some servers close a connection after a number of queries.
  while (replies.includes(undefined) && performance.now() < endMs) {
    const count = await exchange(server, questions, replies, silenceMs, endMs);
    if (count === undefined) break;
    if (count === 0) return replies.map((one) => one ?? "silent");
  }
  return replies;
}

/** Uses one connection, and returns the number of replies. Undefined if this host could ask nothing. */
function exchange(
  { address, mayBeRemote = false, isResolver = false, source }: Server,
  questions: readonly Question[],
  replies: Answer[],
  silenceMs: number,
  endMs: number,
): Promise<number | undefined> {
  if (!isServerAddress(address)) return Promise.resolve(0);
  const [host = "", port = "53", tls] = address.split("@");
  const waiting = [...replies.keys()].filter((index) => replies[index] === undefined).toReversed();
  const open = new Map<number, number>();
  let [count, unread, isUnasked] = [0, Buffer.alloc(0), false];
  // Only an address of this host can be the source of a connection.
  const target = {
    host,
    port: Number(port),
    ...(!mayBeRemote && { localAddress: source ?? host }),
  };
  // The answers are public, and no caller trusts them more than those over plain TCP.
  const socket = tls
    ? connectTls({ ...target, ALPNProtocols: ["dot"], rejectUnauthorized: false })
    : connect(target);
  let written: Promise<unknown> = Promise.resolve();
  // Knot answers only the first query of a TLS record.
  const writeAlone = (query: Buffer): void => {
    written = written.then(() => new Promise((resolve) => socket.write(query, resolve)));
  };
  const send = (): void => {
    const queries = [];
    while (open.size < mostOpen && performance.now() < endMs) {
      const index = waiting.pop() ?? -1;
      const question = questions[index];
      if (question === undefined) break;
      open.set(index & 0xff_ff, index);
      queries.push(queryOf(index & 0xff_ff, question, isResolver));
    }
    isUnasked = open.size === 0 && count === 0;
    if (open.size === 0) socket.destroy();
    else if (tls) for (const query of queries) writeAlone(query);
    else if (queries.length > 0) socket.write(Buffer.concat(queries));
  };
  // Bytes that complete no reply do not extend the wait.
  const timer = setTimeout(() => {
    // After the deadline, replies no longer extend the wait, so a server that answers may only be slow.
    if (count === 0 || performance.now() < endMs)
      for (const index of open.values()) replies[index] = "silent";
    socket.destroy();
  }, silenceMs);
  socket.setNoDelay().once("connect", send);
  socket.on("data", (chunk: Buffer) => {
    unread = Buffer.concat([unread, chunk]);
    while (unread.length >= 2 && unread.length >= 2 + unread.readUInt16BE()) {
      const message = unread.subarray(2, 2 + unread.readUInt16BE());
      unread = unread.subarray(2 + message.length);
      const id = message.length < headerBytes ? -1 : message.readUInt16BE();
      const index = open.get(id);
      if (index === undefined) continue;
      open.delete(id);
      replies[index] = replyIn(message) ?? "silent";
      count += 1;
      if (performance.now() < endMs) timer.refresh();
    }
    send();
  });
  return new Promise((resolve) => {
    socket.on("error", (error) => (isUnasked ||= isExhaustion(error)));
    socket.once("close", () => {
      clearTimeout(timer);
      resolve(isUnasked ? undefined : count);
    });
  });
}

/** Whether a server on this host replies at all. A rate limit may drop or truncate a reply, so the query is repeated. */
export function answersUdp(
  address: string,
  question: Question,
  silenceMs: number = 5000,
): Promise<boolean> {
  if (!isServerAddress(address)) return Promise.resolve(false);
  const [host = "", port = "53"] = address.split("@");
  const socket = createSocket(isIP(host) === 6 ? "udp6" : "udp4");
  let timer: NodeJS.Timeout | undefined;
  return new Promise<boolean>((resolve) => {
    const send = (left: number): void => {
      if (left === 0) return resolve(false);
      socket.send(queryOf(left, question, false).subarray(2));
      timer = setTimeout(send, silenceMs / udpQueries, left - 1);
    };
    socket.on("error", () => resolve(false)).once("message", () => resolve(true));
    socket.once("connect", () => send(udpQueries));
    socket.bind(0, host, () => socket.connect(Number(port), host));
  }).finally(() => {
    clearTimeout(timer);
    socket.close();
  });
}

function queryOf(id: number, { name, type }: Question, isRecursive: boolean): Buffer {
  const question = Buffer.concat([wireOf(name), Buffer.of(type >> 8, type & 0xff, 0, 1)]);
  const head = Buffer.alloc(2 + headerBytes);
  const length = headerBytes + question.length + ednsRecord.length;
  // A DS record must arrive even if it breaks the zone.
  const flags = isRecursive
    ? recursionDesired | (type === queryTypes.ds ? checkingDisabled : 0)
    : 0;
  for (const [i, value] of [length, id, flags, 1, 0, 0, 1].entries())
    head.writeUInt16BE(value, 2 * i);
  return Buffer.concat([head, question, ednsRecord]);
}

/** Undefined if the message is malformed. */
export function replyIn(message: Buffer): Reply | undefined {
  try {
    const records: WireRecord[] = [];
    let at = headerBytes;
    for (let left = message.readUInt16BE(4); left > 0; left--) at = expand(message, at).end + 4;
    for (let left = message.readUInt16BE(6) + message.readUInt16BE(8); left > 0; left--) {
      const { wire, end } = expand(message, at);
      const [type, start] = [typeOf(message.readUInt16BE(end)), end + 10];
      at = start + message.readUInt16BE(end + 8);
      const owner = nameInWire(wire, 0)?.name;
      if (owner === undefined || at > message.length) return undefined;
      const ttl = Math.max(0, message.readInt32BE(end + 4));
      records.push({ owner, type, ttl, data: canonicalData(message, type, start, at) });
    }
    const flags = message.readUInt16BE(2);
    return { rcode: flags & 0xf, isAuthoritative: (flags & 0x04_00) !== 0, records };
  } catch (error) {
    if (error instanceof RangeError) return undefined;
    throw error;
  }
}

/** Where the names start in a type's RDATA, and how many there are. */
const namesIn: Readonly<Record<string, readonly [offset: number, count: number]>> = {
  NS: [0, 1],
  CNAME: [0, 1],
  DNAME: [0, 1],
  PTR: [0, 1],
  SOA: [0, 2],
  MX: [2, 1],
  SRV: [6, 1],
};

function canonicalData(message: Buffer, type: string, start: number, end: number): Buffer {
  const [offset, count] = namesIn[type] ?? [0, 0];
  if (count === 0) return message.subarray(start, end);
  let at = start + offset;
  const parts = [message.subarray(start, at)];
  while (parts.length <= count) {
    const name = expand(message, at);
    parts.push(name.wire);
    at = name.end;
  }
  return Buffer.concat([...parts, message.subarray(at, end)]);
}

/** A name in lower case and without compression (RFC 1035 §4.1.4). @throws RangeError */
function expand(message: Buffer, start: number): { wire: Buffer; end: number } {
  const bytes: number[] = [];
  let [at, end] = [start, 0];
  // A name has at most 128 labels, and a loop of pointers has no end.
  for (let steps = 0; steps < 256; steps++) {
    const length = message.readUInt8(at);
    if (length >= 0xc0) {
      end ||= at + 2;
      at = message.readUInt16BE(at) & 0x3f_ff;
      continue;
    }
    bytes.push(length);
    if (length === 0) return { wire: Buffer.from(bytes), end: end || at + 1 };
    for (const byte of message.subarray(at + 1, at + 1 + length))
      bytes.push(byte >= 0x41 && byte <= 0x5a ? byte + 0x20 : byte);
    at += 1 + length;
  }
  throw new RangeError("a name has no end");
}
