/** @module `npm run bench -- keygen`: how long the nodes take to generate an elliptic key, beside a dealer, in turns. */
import { TestCluster } from "../../test/support/dev-cluster.js";
import { readNoFlags } from "./command-line.js";

readNoFlags(`npm run bench -- keygen

  BENCH_NODES=5  the number of nodes`);

const rounds = 15;
const parties = Number(process.env["BENCH_NODES"] ?? 5);
const shape = { parties, threshold: Math.floor(parties / 2) + 1, daemon: false };
const clusters: TestCluster[] = [];

function median(values: readonly number[]): number {
  return values.toSorted((one, other) => one - other)[Math.floor(values.length / 2)] ?? NaN;
}

try {
  for (const dealerless of [false, true])
    clusters.push(await TestCluster.start({ ...shape, dealerless }));
  const clients = await Promise.all(clusters.map((cluster) => cluster.client()));
  for (const algorithm of ["ed25519", "p256"] as const) {
    const times = clients.map((): number[] => []);
    for (let round = 0; round < rounds; round++) {
      for (const [i, client] of clients.entries()) {
        const began = performance.now();
        await client.generateKey({ token: "dns", label: "", algorithm, isDealerless: i === 1 });
        times[i]?.push(performance.now() - began);
      }
    }
    const [dealer = NaN, nodes = NaN] = times.map(median);
    process.stdout.write(
      `${algorithm}: dealer ${dealer.toFixed(0)} ms, nodes ${nodes.toFixed(0)} ms, ratio ${(nodes / dealer).toFixed(2)}\n`,
    );
  }
  await Promise.all(clients.map((client) => client.close()));
} finally {
  for (const cluster of clusters) await cluster.close();
}
