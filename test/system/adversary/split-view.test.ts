/** @module A NATS server hides the activation of new shares from most nodes. It then shows one node no requests, and requests in another order, which that node's checkpoints reveal. */
import { createHash } from "node:crypto";
import { expect } from "chai";
import { parseCheckpoint } from "../../../src/streams/checkpoint/checkpoint.js";
import { parseNote } from "../../../src/streams/checkpoint/note.js";
import { witnessedCheckpoint } from "../../../src/audit.js";
import { HsmError, type HsmClient, type KeyInfo, type SigningSession } from "../../../src/index.js";
import { streamNames } from "../../../src/streams/wire/subjects.js";
import type { Link, Packet } from "../../support/proxy.js";
import { auditOf, withHistory } from "../../support/history.js";
import { checkpointEverySecond } from "../../support/prepare.js";
import { procedure } from "../../support/steps.js";
import { until } from "../../support/until.js";
import { approveAll } from "../../support/new-nodes.js";
import { needs, slow } from "../../support/needs.js";
import { nodeNames, startBehindProxy, type BehindProxy } from "./behind-proxy.js";

const victim = "n3";
/** These are not shown the activation of new shares. */
const misled = ["n3", "n4", "n5"];
const longMs = 240_000;

function isShown({ way, reply }: Packet, { member }: Link): boolean {
  const isDelivery = way === "down" && reply.startsWith(`$JS.ACK.${streamNames.requests}.`);
  return isDelivery && member === victim;
}

/** The node would otherwise read the true requests itself. The reply to an earlier read may still be on its way. */
function isRead({ way, subject, headers }: Packet, { member }: Link): boolean {
  if (member !== victim) return false;
  return way === "up"
    ? subject === `$JS.API.DIRECT.GET.${streamNames.requests}`
    : headers.includes(`Nats-Stream: ${streamNames.requests}`);
}

describe("a NATS server that shows some nodes another history than the other nodes", function () {
  this.timeout(600_000);
  // The last step leaves the node with a wrong history for good.
  const step = procedure();
  let place: BehindProxy;
  let client: HsmClient;
  let key: KeyInfo;
  let session: SigningSession;
  let texts = 0;
  const approving = new AbortController();

  before(async () => {
    place = await startBehindProxy(checkpointEverySecond);
    client = await place.cluster.client();
    key = await client.generateKey({ token: "dns", label: "k", modulusBits: 1024 });
    session = await client.openSession("dns", "victim");
    void approveAll(place.cluster, nodeNames, approving.signal);
  });
  after(async () => {
    approving.abort();
    await client?.close();
    await place?.close();
  });

  async function sign(): Promise<void> {
    const data = createHash("sha256").update(`text ${++texts}`).digest();
    const input = { keyId: key.keyId, encoding: "pkcs1v15", hash: "sha256", data } as const;
    await session.sign(input, { timeoutMs: 30_000 });
  }

  /** Requests under the newest checkpoint of so many nodes, or why there is none. */
  function witnessed(witnesses: number): Promise<number | HsmError> {
    return withHistory(place.cluster, async ({ source, cluster }) => {
      try {
        const note = await witnessedCheckpoint(source, cluster, witnesses);
        return parseCheckpoint(parseNote(note).text).size;
      } catch (error) {
        if (error instanceof HsmError) return error;
        throw error;
      }
    });
  }

  async function stored(): Promise<number> {
    const bounds = await withHistory(place.cluster, ({ source }) => source.bounds());
    return bounds.THSM_REQ.last;
  }

  async function expectWitnesses(count: number): Promise<void> {
    const size = await stored();
    const what = `${count} nodes vouch for ${size} requests`;
    await until(what, async () => Number(await witnessed(count)) >= size, longMs);
  }

  const now = async (): Promise<KeyInfo | undefined> =>
    (await client.keys("dns")).find(({ keyId }) => keyId === key.keyId);

  const ways = {
    refreshed: async () => (await client.refreshKeys({ keyIds: [key.keyId] }))[0],
    redealt: async () => {
      const wishes = [{ keyId: key.keyId, nodes: nodeNames, threshold: 3 }];
      return (await client.redealKeys({ wishes, reason: "new shares", timeoutMs: 60_000 }))[0];
    },
  };
  for (const [kind, renew] of Object.entries(ways)) {
    needs(kind === "redealt" && slow).using(step)(
      `a hidden activation only makes the nodes sign with the previous shares, if the shares are ${kind}`,
      async () => {
        const before = (await now())?.epoch ?? 0;
        place.proxy.lie = (packet, { member }) =>
          misled.includes(member) && packet.way === "down" && isActivation(packet)
            ? [gone(packet)]
            : [packet];
        const made = await renew();
        expect(made).to.deep.include({ epoch: before + 1 });
        expect(made?.pending).to.have.members([...nodeNames]);
        expect(made?.unconfirmed).to.deep.equal(misled);
        await until("the shares of before sign", async () => (await now())?.epoch === before);
        place.proxy.lie = undefined;
        await sign();
        const again = await renew();
        // No later shares descend from those that were given up, so only an administrator erases them.
        expect(again?.pending).to.have.members(["n1", "n2"]);
        expect(again?.retaining).to.have.members(["n1", "n2"]);
        expect(again?.failure).to.equal(undefined);
        await sign();
        const { findings } = await auditOf(place.cluster);
        expect(findings.filter(({ severity }) => severity === "finding")).to.deep.equal([]);
      },
    );
  }

  step(
    "hidden requests: the other nodes sign, and the node's checkpoints lag until it sees all requests",
    async () => {
      await expectWitnesses(nodeNames.length);
      place.proxy.lie = (packet, link) =>
        isShown(packet, link) || isRead(packet, link) ? [] : [packet];
      for (let i = 0; i < 4; i++) await sign();
      await expectWitnesses(nodeNames.length - 1);
      expect(await witnessed(nodeNames.length)).to.be.lessThan(await stored());
      place.proxy.lie = undefined;
      await expectWitnesses(nodeNames.length);
      expect((await auditOf(place.cluster)).codes).to.deep.equal([]);
    },
  );

  step(
    "reordered requests: the node's checkpoints diverge, and only that node is reported",
    async () => {
      let held: Packet | undefined;
      let swapped = 0;
      const known = await stored();
      const shown = new Set<number>();
      place.proxy.lie = (packet, link) => {
        if (isRead(packet, link)) return [];
        const seq = Number(packet.reply.split(".")[5]);
        if (!isShown(packet, link) || seq <= known) return [packet];
        // A second delivery would be swapped with the first, or would reveal the true order.
        if (shown.has(seq)) return [];
        shown.add(seq);
        if (swapped > 0) return [packet];
        if (held === undefined) {
          held = packet;
          return [];
        }
        const [first, second] = [held, packet];
        held = undefined;
        swapped++;
        return [withContent(first, second), withContent(second, first)];
      };
      await until("requests were shown in another order", async () => {
        await sign();
        return swapped > 0 && held === undefined;
      });
      await expectWitnesses(nodeNames.length - 1);
      await until(
        "its checkpoint is on record",
        async () => (await auditOf(place.cluster)).codes.includes("AUDIT_CHECKPOINT_WRONG_ROOT"),
        longMs,
      );
      place.proxy.lie = undefined;
      const { findings } = await auditOf(place.cluster);
      const real = findings.filter(({ severity }) => severity === "finding");
      expect(new Set(real.map(({ node }) => node))).to.deep.equal(new Set([victim]));
      // The others go on without it.
      await sign();
    },
  );
});

/** The one's place in the stream with the other's message in it. */
function withContent(place: Packet, { subject, headers, payload }: Packet): Packet {
  return { ...place, subject, headers, payload };
}

/** The cluster's features decide whether the nodes or a dealer make the new shares. */
function isActivation({ payload }: Packet): boolean {
  return /"type":"(joint|refreshed|redealt)-activated"/.test(payload.toString());
}

/** The server's answer for a message that was deleted. */
function gone(packet: Packet): Packet {
  const headers = "NATS/1.0 404 Message Not Found\r\n\r\n";
  return { ...packet, headers, payload: Buffer.alloc(0) };
}
