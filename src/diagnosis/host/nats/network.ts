/** @module Why a NATS server is unreachable from this machine: its name, the route, and the stage that fails. */
import { lookup, Resolver } from "node:dns/promises";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { connect, isIP } from "node:net";
import { addressOf, endpointOf } from "../../../streams/connection/greetings.js";
import { editor, shellQuote } from "../fix-commands.js";
import { asOwner, type Owner } from "../../../process/users.js";
import { runProgram } from "../services/programs.js";
import type { DoctorFinding, DoctorRun } from "../doctor-run.js";
import { responseTimeoutMs, on, type Unreachable } from "./servers.js";
import { findProgram } from "../../../process/find-program.js";

export interface PathFacts {
  readonly server: string;
  /** `silent`: no answer to the SYN. `mute`: accepted without a greeting. `stalled`: greeted, and then nothing. */
  readonly stage: "refused" | "silent" | "mute" | "stalled";
  /** What the name resolves to on this machine. */
  readonly addresses: readonly string[];
  readonly inHosts: readonly string[];
  readonly inDns: readonly string[];
  /** The addresses to which the running service is connected on that port, except those of other servers. */
  readonly connected: readonly string[];
  /** The output of `ip route get`, and whether a route exists. */
  readonly route?: { readonly text: string; readonly exists: boolean } | undefined;
}

const stages: Record<PathFacts["stage"], string> = {
  refused: "the TCP connection is refused",
  silent: "the TCP connection does not open (no answer to the SYN)",
  mute: "the TCP connection opens, but no greeting follows: nats-server may be frozen or overloaded, another program may listen there, or the network may drop packets",
  stalled: "the server's greeting arrives, but the TLS handshake or the login stalls",
};

/** Completes the finding on a server. */
export async function checkPath(
  run: DoctorRun,
  owner: Owner,
  { server, failure, code, subject, start }: Unreachable,
  servers: readonly string[],
  pid: number | undefined,
): Promise<void> {
  run.recordCheck(`the name and route of ${addressOf(server)}`);
  const { host, port } = endpointOf(server);
  const addresses = await addressesOf(host);
  const [address] = addresses;
  if (address === undefined) return;
  const time = (): Promise<number> => connectTimeMs(address, port, responseTimeoutMs / 2);
  const isOpen = failure === "silent" && (await asOwner(owner, time)) < Infinity;
  const stage: PathFacts["stage"] = isOpen ? "mute" : failure;
  const others = servers
    .filter((one) => one !== server)
    .map((one) => addressesOf(endpointOf(one).host));
  const elsewhere = new Set((await Promise.all(others)).flat());
  const facts: PathFacts = {
    server,
    stage,
    addresses,
    inHosts: hostsEntries(await readFile("/etc/hosts", "utf8").catch(() => ""), host),
    inDns: await dnsAddressesOf(host),
    connected: (await peersOf(pid, port)).filter((one) => !elsewhere.has(one)),
    route: await routeOf(address),
  };
  run.amend(code, subject, (found) => explainPath(facts, start, found));
}

/** If the connection is refused and no local cause is found, the original finding `found` is kept. */
export function explainPath(
  facts: PathFacts,
  start: string,
  found: DoctorFinding,
): Omit<DoctorFinding, "code"> {
  const { server, stage, addresses, inHosts, inDns, connected, route } = facts;
  const { host, port } = endpointOf(server);
  const [address = host] = addresses;
  const isNew = (one: string): boolean => !addresses.includes(one);
  const differs = inHosts.length > 0 && inDns.length > 0 && inDns.every(isNew);
  const origin = `${inHosts.length > 0 ? "/etc/hosts" : "DNS"}${differs ? `; DNS says ${inDns.join(", ")}` : ""}`;
  const name = isIP(host) === 0 ? `${host} resolves to ${addresses.join(", ")} (${origin}); ` : "";
  const finding = (cause: string, command: string): Omit<DoctorFinding, "code"> => ({
    text: `${start}; ${name}${stages[stage]}. ${cause}`,
    command,
  });
  const [working] = connected.filter(isNew);
  const correct = (right: string): string =>
    `${editor} /etc/hosts    # give ${shellQuote(host)} the address ${right}${inHosts.length > 0 ? "" : ", or correct its DNS record"}`;
  if (working !== undefined && isIP(host) === 0) {
    const cause = `The running service is still connected to ${working}, so the name probably has a wrong address now: do not restart the service before you correct it`;
    return finding(cause, correct(working));
  }
  if (route?.exists === false) {
    const cause = `This machine has no route to ${address} (${route.text}): bring the interface up, add the route, or delete the one that blocks it`;
    return finding(cause, `ip -br address; ip route show table all match ${address}; ip rule`);
  }
  // nats.js queries DNS first, whereas the greeting came from the address in /etc/hosts.
  if (differs && stage === "stalled")
    return finding(
      "The services prefer the address in DNS: correct that record",
      `dig ${shellQuote(host)}`,
    );
  if (differs) return finding("/etc/hosts is probably outdated", correct(inDns[0] ?? ""));
  if (stage === "refused")
    return { ...found, text: `${found.text}${name && `; ${name.slice(0, -2)}`}` };
  const remote = on(server, "thsm doctor");
  if (stage === "mute") return finding("Check that host", remote);
  const seen = route === undefined ? "" : `. The route is: ${route.text}`;
  if (stage === "stalled") {
    const device = shellQuote(/\bdev (\S+)/.exec(route?.text ?? "")?.[1] ?? "DEVICE");
    const cause = `Small packets pass and large ones do not, which points to the path's MTU, unless the server is overloaded${seen}`;
    const command = `ping -c 3 -M do -s 1400 ${address}    # if only smaller sizes pass, repair the path or lower the MTU: ip link set ${device} mtu SIZE; otherwise: ${remote}`;
    return finding(cause, command);
  }
  const cause =
    connected.length > 0
      ? `The running service's older connection is still open, so a firewall drops new ones: do not restart the service${seen}`
      : `The address or port is wrong, the host is down, or a firewall here, there or on the way drops the packets${seen}`;
  const command = `ping -c 3 ${address}; nft list ruleset    # if that is the server's address, allow TCP port ${port} from this machine on the way; then: ${remote}`;
  return finding(cause, command);
}

export async function addressesOf(host: string): Promise<string[]> {
  const found = await lookup(host, { all: true }).catch(() => []);
  return [...new Set(found.map(({ address }) => address))];
}

export function hostsEntries(hosts: string, host: string): string[] {
  return hosts.split("\n").flatMap((line) => {
    const [address = "", ...names] = line.replace(/#.*/, "").trim().toLowerCase().split(/\s+/);
    return names.includes(host.toLowerCase()) && isIP(address) !== 0 ? [address] : [];
  });
}

async function dnsAddressesOf(host: string): Promise<string[]> {
  if (isIP(host) !== 0 || host === "localhost") return [];
  const resolver = new Resolver({ timeout: 1000, tries: 1 });
  const answers = [resolver.resolve4(host), resolver.resolve6(host)];
  return (await Promise.all(answers.map((one) => one.catch(() => [])))).flat();
}

/** The duration of the TCP handshake, or Infinity if it fails. */
export async function connectTimeMs(host: string, port: number, limitMs: number): Promise<number> {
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

export async function routeOf(address: string): Promise<PathFacts["route"]> {
  const ip = findProgram("ip");
  if (ip === undefined) return undefined;
  const { code, out, error } = await runProgram(ip, ["route", "get", address]);
  const text =
    (out || error)
      .split("\n")[0]
      ?.replace(/ uid \d+/, "")
      .trim() ?? "";
  // A blackhole route is reported as an invalid argument.
  const isMissing = /unreachable|No route|Invalid argument|Permission denied/i.test(error);
  return code === 0 || isMissing ? { text, exists: code === 0 } : undefined;
}

async function peersOf(pid: number | undefined, port: number): Promise<string[]> {
  const ss = findProgram("ss");
  if (pid === undefined || ss === undefined) return [];
  const { out } = await runProgram(ss, ["-Htnp", "state", "established", `dport = :${port}`]);
  return out.split("\n").flatMap((line) => {
    const address =
      line
        .trim()
        .split(/\s+/)[3]
        ?.replaceAll(/^\[|\]?:\d+$/g, "") ?? "";
    return line.includes(`,pid=${pid},`) && isIP(address) !== 0 ? [address] : [];
  });
}
