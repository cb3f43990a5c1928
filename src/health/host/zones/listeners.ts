/** @module Where a DNS server on this host listens. The kernel knows that, whatever the server's configuration says. */
import { readdir, readlink } from "node:fs/promises";
import { SocketAddress } from "node:net";
import { endianness, networkInterfaces } from "node:os";
import { isLoopback } from "../../../identity/names.js";
import { readProc, type Running } from "../services/processes.js";

/** The states of /proc/net in which a socket waits for anybody. */
const waiting = { tcp: "0A", udp: "07" };
/** DNS over TLS and QUIC. */
const encryptedPort = 853;

/** Without link-local addresses. A sandbox may hide them all. */
export function ownAddresses(): string[] {
  try {
    const all = Object.values(networkInterfaces()).flatMap((ones) => ones ?? []);
    return all.flatMap(({ address, scopeid }) => (scopeid ? [] : address)).toSorted();
  } catch {
    return [];
  }
}

/** Each as `ADDRESS@PORT`. Undefined if this user may not inspect the process. A control channel has no UDP socket. */
export async function listenersOf({ pid }: Running): Promise<string[] | undefined> {
  const directory = `/proc/${pid}/fd`;
  const names = await readdir(directory).catch(() => []);
  const links = await Promise.all(
    names.map((fd) => readlink(`${directory}/${fd}`).catch(() => [])),
  );
  const files = new Set(links.flat());
  if (files.size === 0) return undefined;
  const boundTo = async (protocol: "tcp" | "udp"): Promise<string[]> => {
    const tables = await Promise.all(
      ["", "6"].map((six) => readProc(pid, `net/${protocol}${six}`)),
    );
    return tables
      .join("")
      .split("\n")
      .flatMap((line) => {
        const { 1: local = "", 3: state, 9: inode } = line.trim().split(/ +/);
        return state === waiting[protocol] && files.has(`socket:[${inode}]`) ? local : [];
      });
  };
  const [tcp, udp] = [new Set(await boundTo("tcp")), await boundTo("udp")];
  return [...new Set(udp)]
    .filter((one) => tcp.has(one))
    .flatMap(addressesOf)
    .toSorted();
}

/** A server can also bind an address that another host has at present. */
function addressesOf(local: string): string[] {
  const [hex = "", digits = ""] = local.split(":");
  const [bytes, port] = [Buffer.from(hex, "hex"), Number.parseInt(digits, 16)];
  if (endianness() === "LE") bytes.swap32();
  const isV4 = bytes.length === 4;
  const groups = bytes.toString("hex").replaceAll(/.{4}(?!$)/g, "$&:");
  const bound = isV4
    ? bytes.join(".")
    : new SocketAddress({ address: groups, family: "ipv6" }).address;
  const hosts = isLoopback(bound)
    ? [bound]
    : ownAddresses().filter((one) =>
        /^0+$/.test(hex) ? one.includes(".") === isV4 : one === bound,
      );
  return port === encryptedPort ? [] : hosts.map((host) => `${host}@${port}`);
}
