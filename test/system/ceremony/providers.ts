/** @module One loopback address for a zone's two providers, so that a test decides which of them answers a resolver. */
import { createSocket, type Socket } from "node:dgram";
import { once } from "node:events";
import { reservePort } from "../../support/ports.js";

const loopback = "127.0.0.1";
const dnskeyQuestion = Buffer.from("\x07example\x03com\0\0\x30", "latin1");
const headerLength = 12;

export interface Providers {
  readonly port: number;
  /** The ports of the servers that answer for the DNSKEY RRset, and for all other records. */
  route: { readonly keys: number; readonly data: number };
  readonly close: () => void;
}

export async function startProviders(first: number): Promise<Providers> {
  const [front, back] = [await listen(await reservePort()), await listen(await reservePort())];
  const askers = new Map<number, number>();
  const providers: Providers = {
    port: front.address().port,
    route: { keys: first, data: first },
    close() {
      front.close();
      back.close();
    },
  };
  front.on("message", (query, asker) => {
    askers.set(query.readUInt16BE(), asker.port);
    const { keys, data } = providers.route;
    back.send(query, query.indexOf(dnskeyQuestion) === headerLength ? keys : data, loopback);
  });
  back.on("message", (answer) => front.send(answer, askers.get(answer.readUInt16BE()), loopback));
  return providers;
}

async function listen(port: number): Promise<Socket> {
  const socket = createSocket("udp4").bind(port, loopback);
  await once(socket, "listening");
  return socket;
}
