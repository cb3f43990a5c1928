/** @module Packet loss and delay between this machine and a NATS server. */
import { lookup } from "node:dns/promises";
import { once } from "node:events";
import { connect } from "node:net";
import { isLoopback } from "../../../identity/names.js";
import { addressOf, endpointOf } from "../../../streams/connection/greetings.js";
import type { DoctorRun } from "../doctor-run.js";

const probes = 20;
const limitMs = 3000;
/** Linux repeats an unanswered SYN after one second. */
const retransmittedMs = 900;
const toleratedLosses = 2;
/** A signature takes several round trips. */
const slowMs = 500;
const tickMs = 50;
const toleratedStallMs = 400;

interface LinkFault {
  readonly text: string;
  /** Other checks would fail at random over this link, and name wrong causes. */
  readonly isUnusable: boolean;
}

/** `timesMs`: how long each TCP handshake took, or Infinity. The server's kernel answers even if nats-server is busy. */
export function linkFault(timesMs: readonly number[]): LinkFault | undefined {
  const fastestMs = Math.min(...timesMs);
  if (fastestMs === Infinity) return undefined;
  const lost = timesMs.filter((ms) => ms - fastestMs > retransmittedMs).length;
  if (lost > toleratedLosses) {
    const text = `loses packets: ${lost} of ${timesMs.length} TCP handshakes had to be repeated or failed`;
    return { text, isUnusable: lost > 2 * toleratedLosses };
  }
  if (fastestMs < slowMs) return undefined;
  return { text: `is slow: a round trip takes ${Math.round(fastestMs)} ms`, isUnusable: false };
}

/** Gives no verdict on a slow link if this process has had to wait for a processor, which looks like lost packets. */
export async function probeLink(
  handshakeMs: () => Promise<number>,
  clock: () => number = () => performance.now(),
): Promise<LinkFault | "unchecked" | undefined> {
  let [lastMs, stalledMs] = [clock(), 0];
  const tick = (): void => {
    const nowMs = clock();
    stalledMs += Math.max(0, nowMs - lastMs - 2 * tickMs);
    lastMs = nowMs;
  };
  using _ = setInterval(tick, tickMs);
  const times = await Promise.all(Array.from({ length: probes }, handshakeMs));
  tick();
  const fault = linkFault(times);
  return fault && stalledMs > toleratedStallMs ? "unchecked" : fault;
}

/** Returns whether the link is good enough for other checks. */
export async function checkLink(run: DoctorRun, server: string): Promise<boolean> {
  const { host, port } = endpointOf(server);
  const address = isLoopback(host) ? undefined : await resolveHost(host);
  if (address === undefined) return true;
  const way = `the network between this machine and the NATS server ${addressOf(server)}`;
  run.recordCheck(way);
  const fault = await probeLink(() => timeHandshake(address, port));
  if (fault === "unchecked")
    run.report("UNCHECKED", `could not measure ${way}: this machine is too busy`, "thsm doctor");
  if (typeof fault !== "object") return true;
  const text = `${way} ${fault.text}. If other members have no such finding, the fault is on this machine's side`;
  const command = `ping -c 20 ${address}; ip -s link; tc qdisc; nft list ruleset    # repair the link, or remove what shapes or drops its traffic`;
  run.report("SERVER_AWAY", text, command, addressOf(server));
  return !fault.isUnusable;
}

export async function resolveHost(host: string): Promise<string | undefined> {
  return (await lookup(host).catch(() => undefined))?.address;
}

async function timeHandshake(host: string, port: number): Promise<number> {
  const socket = connect({ host, port }).on("error", () => undefined);
  const startMs = performance.now();
  try {
    await once(socket, "connect", { signal: AbortSignal.timeout(limitMs) });
    return performance.now() - startMs;
  } catch {
    return Infinity;
  } finally {
    socket.destroy();
  }
}
