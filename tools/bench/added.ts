/**
 * @module Measures the latency that the module and the daemon add to a signature. ods-hsmspeed signs through a
 * daemon whose client needs no cluster, alternating with that client alone.
 */
import { randomBytes } from "node:crypto";
import { FakeClient } from "../../test/pkcs11-bridge/fake-client.js";
import { Bench, buildModule, modulePath, pin } from "../../test/pkcs11-bridge/harness.js";
import { Hsmspeed } from "./hsmspeed.js";
import { quantile } from "./measure.js";

const modulusBits = 1024;
const signatures = 3000;
const rounds = 7;

/** Milliseconds, the median of all rounds. */
export async function addedMs(): Promise<number> {
  await buildModule();
  const bench = new Bench(30);
  try {
    await bench.startDaemon({ allowSha1: true });
    const program = await Hsmspeed.on(modulePath, pin, bench.directory, bench.environment);
    const alone = await signerAlone();
    // Both run their code once before it counts.
    await Promise.all([alone(), program.run(modulusBits, 1, signatures)]);
    const added: number[] = [];
    for (let round = 0; round < rounds; round++) {
      const { seconds } = await program.run(modulusBits, 1, signatures);
      added.push((seconds * 1000) / signatures - (await alone()));
    }
    return quantile(added, 0.5);
  } finally {
    await bench.close();
  }
}

/** Measures the milliseconds of a signature of the client that the daemon has. */
async function signerAlone(): Promise<() => Promise<number>> {
  const client = new FakeClient({ tokens: ["dns"], pin });
  await client.unlock(pin);
  const { keyId } = await client.generateKey({ token: "dns", label: "alone", modulusBits });
  const session = await client.openSession("dns", "bench");
  return async () => {
    const start = performance.now();
    for (let done = 0; done < signatures; done++) {
      await session.sign({ keyId, encoding: "pkcs1v15", hash: "sha1", data: randomBytes(20) });
    }
    return (performance.now() - start) / signatures;
  };
}
