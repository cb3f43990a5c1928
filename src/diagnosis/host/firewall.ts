/** @module The rules of this machine's firewall that may block a TCP connection. Only root can list them. */
import { BlockList, isIP } from "node:net";
import { shellQuote } from "./fix-commands.js";
import { runProgram } from "./programs.js";
import { findProgram } from "../../process/find-program.js";

export interface Flow {
  /** The addresses of both ends, as far as they are known. If empty, a rule matches by its port alone. */
  readonly addresses: readonly string[];
  readonly port: number;
  /** The connection opens, so only a rule on the packets' length can be at fault. */
  readonly isStalled?: boolean;
}

export interface Rule {
  readonly text: string;
  /** Removes or overrides the rule until the firewall is loaded again. */
  readonly command: string;
}

/** Undefined if no firewall could be listed. */
export async function blockingRules(flow: Flow): Promise<Rule[] | undefined> {
  const isV6 = flow.addresses.some((one) => isIP(one) === 6);
  const iptables = isV6 ? "ip6tables" : "iptables";
  const [saved, ruleset] = [
    await list(`${iptables}-save`),
    await list("nft", "-nn", "-a", "list", "ruleset"),
  ];
  if (saved === undefined && ruleset === undefined) return undefined;
  // nft also shows the rules of iptables-nft, which must be changed with iptables.
  const old = iptablesRules(saved ?? "", flow, iptables);
  return old.length > 0 ? old : nftRules(ruleset ?? "", flow);
}

async function list(name: string, ...args: string[]): Promise<string | undefined> {
  const program = findProgram(name);
  const result = program === undefined ? undefined : await runProgram(program, args);
  return result?.code === 0 ? result.out : undefined;
}

export function nftRules(ruleset: string, flow: Flow): Rule[] {
  const [rules, policies]: [Rule[], Rule[]] = [[], []];
  let [table, chain] = ["", ""];
  for (const line of ruleset.split("\n").map((one) => one.trim())) {
    table = /^table (\w+ [\w.-]+) /.exec(line)?.[1] ?? table;
    chain = /^chain ([\w.-]+) /.exec(line)?.[1] ?? chain;
    const where = `${table} ${chain}`;
    if (/hook output .*policy drop/.test(line)) {
      const command = `nft insert rule ${where} tcp dport ${flow.port} accept`;
      policies.push({ text: `${where}: policy drop`, command });
    }
    const [, rule = "", handle] = /^(.*) # handle (\d+)$/.exec(line) ?? [];
    const bare = rule.replaceAll(/"[^"]*"/g, "");
    if (!/\b(drop|reject)\b/.test(bare) || !matches(bare, flow)) continue;
    rules.push({ text: `${where}: ${rule}`, command: `nft delete rule ${where} handle ${handle}` });
  }
  return rules.length > 0 || flow.isStalled === true ? rules : policies;
}

export function iptablesRules(saved: string, flow: Flow, program: string): Rule[] {
  const [rules, policies]: [Rule[], Rule[]] = [[], []];
  let table = "filter";
  for (const line of saved.split("\n")) {
    table = /^\*(\w+)$/.exec(line)?.[1] ?? table;
    if (line.startsWith(":OUTPUT DROP")) {
      const command = `${program} -t ${table} -I OUTPUT -p tcp --dport ${flow.port} -j ACCEPT`;
      policies.push({ text: "OUTPUT: policy DROP", command });
    }
    const bare = line.replaceAll(/"[^"]*"/g, "");
    if (!/^-A .* -j (DROP|REJECT)\b/.test(bare) || !matches(bare, flow)) continue;
    const args = (line.match(/"[^"]*"|\S+/g) ?? []).map((one) =>
      shellQuote(one.replaceAll('"', "")),
    );
    rules.push({ text: line, command: `${program} -t ${table} -D ${args.slice(1).join(" ")}` });
  }
  return rules.length > 0 || flow.isStalled === true ? rules : policies;
}

/** Whether the rule names the flow's address or port, and no other. Sets, negations and jumps are not followed. */
function matches(rule: string, { addresses, port, isStalled }: Flow): boolean {
  if (/\budp\b|\bicmp(v6)? type|-p icmp|!/.test(rule.replace(/reject with.*|--reject-with.*/, "")))
    return false;
  const networks = rule.split(/[\s,{}]+/).filter((one) => isIP(one.split("/")[0] ?? "") !== 0);
  const ranges = [...rule.matchAll(/[sd]ports? (\{[^}]*\}|\S+)/g)].flatMap(([, ports = ""]) =>
    Array.from(ports.matchAll(/(\d+)(?:[-:](\d+))?/g)),
  );
  const hasAddress = networks.some((one) => addresses.some((address) => covers(one, address)));
  const hasPort = ranges.some(([, from, to = from]) => Number(from) <= port && port <= Number(to));
  if (networks.length > 0 && addresses.length > 0 && !hasAddress) return false;
  if (ranges.length > 0 && !hasPort) return false;
  return isStalled === true ? /\blength\b/.test(rule) : hasAddress || hasPort;
}

function covers(network: string, address: string): boolean {
  const [base = "", bits] = network.split("/");
  if (isIP(base) !== isIP(address)) return false;
  const [family, most] = isIP(base) === 6 ? (["ipv6", 128] as const) : (["ipv4", 32] as const);
  const subnet = new BlockList();
  subnet.addSubnet(base, Math.min(most, Number.parseInt(bits ?? `${most}`, 10)), family);
  return subnet.check(address, family);
}
