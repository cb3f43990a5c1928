/**
 * @module A broker that hides from most holders that a key's next shares sign, until these holders give them up and erase
 * them. What the others confirm does not make anybody erase the shares of before, and the key signs with those again.
 */
import { createHash } from "node:crypto";
import { expect } from "chai";
import { HsmError } from "../../../src/index.js";
import { type HsmClient, type KeyInfo } from "../../../src/index.js";
import type { Packet } from "../../support/proxy.js";
import { auditOf } from "../../support/history.js";
import { approveAll } from "../../support/new-nodes.js";
import { scenarios } from "../../support/scenarios.js";
import { until } from "../../support/until.js";
import { nodeNames, startBehindProxy, type BehindProxy } from "./behind-proxy.js";
import { needs, slow } from "../../support/needs.js";

const victims = ["n3", "n4", "n5"];

describe("a NATS server that hides the activation of new shares from nodes", function () {
  this.timeout(600_000);
  const { scenario, summary } = scenarios();
  let place: BehindProxy;
  let client: HsmClient;
  let key: KeyInfo;
  const approving = new AbortController();

  before(async () => {
    place = await startBehindProxy();
    client = await place.cluster.client();
    key = await client.generateKey({ token: "dns", label: "k", modulusBits: 1024 });
    void approveAll(place.cluster, nodeNames, approving.signal);
  });
  after(async () => {
    approving.abort();
    await client?.close();
    await place?.close();
  });

  const now = async (): Promise<KeyInfo | undefined> =>
    (await client.keys("dns")).find(({ keyId }) => keyId === key.keyId);

  async function sign(timeoutMs: number): Promise<string> {
    const session = await client.openSession("dns", "victim");
    try {
      const data = createHash("sha256").update("text").digest();
      const input = { keyId: key.keyId, encoding: "pkcs1v15", hash: "sha256", data } as const;
      await session.sign(input, { timeoutMs });
      return "signed";
    } catch (error) {
      if (error instanceof HsmError) return error.code;
      throw error;
    } finally {
      await session.close();
    }
  }

  const ways = {
    refreshed: async () => (await client.refreshKeys({ keyIds: [key.keyId] }))[0],
    redealt: async () => {
      const wishes = [{ keyId: key.keyId, nodes: nodeNames, threshold: 3 }];
      return (await client.redealKeys({ wishes, reason: "new shares", timeoutMs: 60_000 }))[0];
    },
  };
  for (const [kind, renew] of Object.entries(ways)) {
    needs(kind === "redealt" && slow).using(scenario)(
      `only makes the nodes sign with the previous shares, if the shares are ${kind}`,
      async () => {
        const before = (await now())?.epoch ?? 0;
        place.proxy.lie = (packet, { member }) =>
          victims.includes(member) && packet.way === "down" && isActivation(packet)
            ? [gone(packet)]
            : [packet];
        const made = await renew();
        expect(made).to.deep.include({ epoch: before + 1 });
        expect(made?.pending).to.have.members([...nodeNames]);
        expect(made?.unconfirmed).to.deep.equal(victims);
        await until("the shares of before sign", async () => (await now())?.epoch === before);
        place.proxy.lie = undefined;
        expect(await sign(30_000)).to.equal("signed");
        const again = await renew();
        // No later shares descend from those that were given up, so only an administrator erases them.
        expect(again?.pending).to.have.members(["n1", "n2"]);
        expect(again?.retaining).to.have.members(["n1", "n2"]);
        expect(again?.failure).to.equal(undefined);
        expect(await sign(30_000)).to.equal("signed");
      },
    );
  }

  summary("leaves an audit log that passes the audit", async () => {
    const { findings } = await auditOf(place.cluster);
    const wrong = findings.filter(({ severity }) => severity === "finding");
    expect(wrong.map(({ text }) => text)).to.deep.equal([]);
  });
});

/** The cluster's features decide whether the nodes or a dealer make the new shares. */
function isActivation({ payload }: Packet): boolean {
  return /"type":"(joint|refreshed|redealt)-activated"/.test(payload.toString());
}

/** The server's answer for a message that was deleted. */
function gone(packet: Packet): Packet {
  const headers = "NATS/1.0 404 Message Not Found\r\n\r\n";
  return { ...packet, headers, payload: Buffer.alloc(0) };
}
