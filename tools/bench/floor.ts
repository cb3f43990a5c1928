/**
 * @module `npm run bench -- floor` measures how far a lone P-256 signature is from the least that our design can cost.
 * The recommended cluster and a skeleton of that design sign in turns.
 */
import { compile } from "../../test/support/compile.js";
import { BenchCluster } from "./bench-cluster.js";
import { buildOf } from "./builds.js";
import { note, readFlags } from "./command-line.js";
import { keyTypeOf, rateOf } from "./sign-load.js";
import { maxRate, takeTurn, type CostedPace } from "./sign-turn.js";
import { Skeleton } from "./skeleton.js";
import { buildTable, callKinds, costTable, ratioLegend } from "./tables.js";
import { inTurns, ownName } from "./turns.js";

const usage = `npm run bench -- floor [--seconds 5] [--rounds 5] [--warm-up 30]

  --seconds N  the length of one turn
  --rounds N   the number of turns of each side; the tables show medians
  --warm-up N  how many seconds each side first signs, so that Node.js has compiled its code

One caller signs with P-256 through PKCS#11, in turns with a skeleton. The skeleton has the same messages, envelope
signatures and synced writes, and nothing else. Its client is listed as the daemon.`;

interface Options {
  readonly seconds: number;
  readonly rounds: number;
  readonly warmUp: number;
}

type Side = (seconds: number) => Promise<CostedPace>;

const flags = readFlags(usage, ["seconds", "rounds", "warm-up"], (typed) => ({
  seconds: typed.number("seconds", 5, 600),
  rounds: typed.number("rounds", 5, 100),
  warmUp: typed.number("warm-up", 30, 600, 0),
}));
if (flags !== undefined) await main(flags);

async function main(options: Options): Promise<void> {
  const { seconds, rounds, warmUp } = options;
  const build = await buildOf();
  const room = { signatures: (warmUp + rounds * seconds) * maxRate };
  const cluster = await BenchCluster.start(build, room);
  const skeleton = new Skeleton();
  try {
    const [type, program] = [keyTypeOf("p256"), cluster.path("sign-load")];
    await compile("tools/bench/sign-load.c", program);
    await cluster.hosts.generateKey(type, type.name);
    await skeleton.start(build);
    const sides = new Map<string, Side>([
      ["skeleton", (length) => skeleton.takeTurn(length)],
      [ownName, (length) => takeTurn(program, cluster, { type, threads: 1, seconds: length })],
    ]);
    const turns = await measure(sides, options);
    console.log(`${await cluster.describe()}\n\n${tablesOf(turns)}`);
  } finally {
    skeleton.close();
    await cluster.close();
  }
}

async function measure(
  sides: ReadonlyMap<string, Side>,
  { seconds, rounds, warmUp }: Options,
): Promise<Map<string, CostedPace[]>> {
  note("warming up");
  if (warmUp > 0) for (const sign of sides.values()) await sign(warmUp);
  return await inTurns(sides, rounds, async (sign, name, round) => {
    const turn = await sign(seconds);
    note(`round ${round} of ${rounds}: ${rateOf(turn).toFixed(0)}/s with ${name}`);
    return turn;
  });
}

function tablesOf(turns: ReadonlyMap<string, readonly CostedPace[]>): string {
  const speed = buildTable("Speed of one caller with P-256", turns, {
    "Signatures/s": (all) => all.map(rateOf),
    "Median ms": (all) => all.map(({ medianMs }) => medianMs),
  });
  const costs = new Map([...turns].map(([name, all]) => [name, all.map(({ cost }) => cost)]));
  return [speed, costTable("CPU ms per signature", costs, callKinds), ratioLegend].join("\n\n");
}
