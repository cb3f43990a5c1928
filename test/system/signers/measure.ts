/** @module Measures the standby and a takeover for docs/reference/performance.md: measure.js ZONES DELEGATIONS */
import { readFileSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Reference, startCluster } from "./reference.js";
import type { Server } from "./server.js";

const [count = 1, delegations = 1000] = process.argv.slice(2).map(Number);
const cluster = await startCluster();
try {
  const threads = { "signing-threads: 32": `signing-threads: ${count > 1 ? 4 : 32}` };
  const dns = await Reference.create(cluster, threads);
  const { active, standby, secondaries, servers } = dns;
  const more = Array.from({ length: count - 1 }, (_, index) => `zone${index}.com`).join(" ");
  const children = Array.from(
    { length: delegations },
    (_, index) =>
      `d${index} NS ns.example.net.\n${index % 2 === 0 ? `d${index} DS 1 13 2 ${"ab".repeat(32)}\n` : ""}`,
  );
  writeFileSync(
    cluster.path("zone"),
    `$TTL 1h\n@ SOA ns hostmaster 1 1h 15m 1w 1h\n@ NS ns.example.net.\n${children.join("")}`,
  );
  await servers.source.shell(`for zone in example.com ${more}; do
    cp ${cluster.path("zone")} /var/lib/knot/$zone.zone; done`);
  for (const server of [servers.source, active, standby, ...secondaries])
    await server.shell(
      `for zone in ${more}; do echo "  - domain: $zone"; done >>/etc/knot/knot.conf`,
    );
  for (const server of [servers.source, active, ...secondaries]) await server.start();
  active.startWatch("");
  await timed("first signing", () => active.shell("thsm knot takeover --wait 1500"));
  await timed("a new standby", async () => {
    await standby.start();
    standby.startWatch("");
    for (const signer of [standby, active]) await succeeds(signer, "thsm knot status");
  });
  const before = [active, standby].map(cpuOf);
  await sleep(60_000);
  for (const [index, signer] of [active, standby].entries()) {
    const [, memory] =
      /VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${signer.watch?.pid}/status`, "utf8")) ?? [];
    const seconds = cpuOf(signer) - (before[index] ?? 0);
    console.log(
      `idle minute of signer ${index + 1}: ${seconds.toFixed(2)} CPU s, service at most ${memory} kB`,
    );
  }
  const { length } = await standby.log();
  await active.shell("knotc -b zone-key-rollover example.com zsk");
  await timed("a new ZSK reaches the standby's zone", () =>
    succeeds(standby, "[ $(knotc zone-read example.com @ DNSKEY | wc -l) = 3 ]"),
  );
  await active.kill();
  await timed("takeover", () => standby.shell("thsm knot takeover --wait 1500"));
  const made = (await standby.log()).slice(length).match(/(?<=new RRSIGs )\d+/g) ?? [];
  console.log(`RRSIGs for both: ${made.reduce((sum, one) => sum + Number(one), 0)}`);
} finally {
  await cluster.close();
}

async function timed(what: string, action: () => Promise<unknown>): Promise<void> {
  const startMs = performance.now();
  await action();
  console.log(`${what}: ${((performance.now() - startMs) / 1000).toFixed(0)} s`);
}

async function succeeds(server: Server, command: string): Promise<void> {
  await server.shell(`until ${command} >/dev/null 2>&1; do sleep 5; done`);
}

/** Of Knot and the service, with the service's finished children. */
function cpuOf({ knotd, watch }: Server): number {
  const ticks = [knotd, watch].flatMap((child) =>
    readFileSync(`/proc/${child?.pid}/stat`, "utf8").split(") ")[1]?.split(" ").slice(11, 15),
  );
  return ticks.reduce((sum, one) => sum + Number(one) / 100, 0);
}
