/**
 * @module A broker that stores nothing and forges everything: it shows the nodes a request as stored, and the
 * client its acknowledgement. Nothing tells the client: the signature is right, and on no record but the nodes'. What
 * tells are the nodes, when the broker goes on, and the audit.
 */
import { createHash, verify } from "node:crypto";
import { expect } from "chai";
import type { HsmClient, KeyInfo } from "../../../src/client/index.js";
import { HsmError } from "../../../src/base/errors.js";
import { streamNames } from "../../../src/streams/wire/subjects.js";
import type { Link, Packet } from "../../support/proxy.js";
import { auditOf, bodyOf, readHistory, withoutReceipts } from "../../support/history.js";
import { publicKeyOf } from "../../support/sign-loop.js";
import { procedure } from "../../support/steps.js";
import { until } from "../../support/until.js";
import { nodeNames, startBehindProxy, type BehindProxy } from "./behind-proxy.js";

const ackPrefix = `$JS.ACK.${streamNames.requests}.`;
/** The word of such a reply subject that is the entry's number. */
const seqWord = 5;

describe("a NATS server that stores nothing and forges everything", function () {
  this.timeout(180_000);
  const step = procedure();
  let place: BehindProxy;
  let client: HsmClient;
  let key: KeyInfo;
  let texts = 0;
  /** Each node's newest delivery: what a forgery looks like. */
  const deliveries = new Map<Link, Packet>();
  let newest = 0;

  before(async () => {
    place = await startBehindProxy();
    client = await place.cluster.client();
    key = await client.generateKey({ token: "dns", label: "k", modulusBits: 1024 });
  });
  after(async () => {
    await client.close();
    await place.close();
  });

  /** A right signature of these inputs' digest, or the error. */
  async function sign(): Promise<{ digest: string; error?: HsmError }> {
    const text = Buffer.from(`text ${++texts}`);
    const data = createHash("sha256").update(text).digest();
    const digest = data.toString("hex");
    const session = await client.openSession("dns", "victim");
    try {
      const input = { keyId: key.keyId, encoding: "pkcs1v15", hash: "sha256", data } as const;
      const signature = await session.sign(input, { timeoutMs: 60_000 });
      expect(verify("sha256", text, publicKeyOf(key), signature)).to.equal(true);
      return { digest };
    } catch (error) {
      if (!(error instanceof HsmError)) throw error;
      return { digest, error };
    } finally {
      await session.close();
    }
  }

  const isDelivery = ({ way, reply }: Packet): boolean =>
    way === "down" && reply.startsWith(ackPrefix);
  const isRequest = ({ way, subject }: Packet): boolean =>
    way === "up" && subject.startsWith("thsm.v1.req.");

  const codes = async (): Promise<string[]> => {
    const { stdout } = await place.cluster.thsmAtOnce("--json", "audit", "verify");
    const { findings } = JSON.parse(stdout.toString("utf8")) as { findings: { code: string }[] };
    return [...new Set(withoutReceipts(findings).map(({ code }) => code))];
  };

  const telling = async (pattern: RegExp): Promise<number> => {
    const logs = await Promise.all(nodeNames.map((name) => place.cluster.log(name)));
    return logs.filter((log) => pattern.test(log)).length;
  };

  step(
    "gets the nodes to sign a request that it delivers without storing, and the audit reports the missing request",
    async () => {
      place.proxy.lie = (packet, link) => {
        if (isDelivery(packet)) {
          deliveries.set(link, packet);
          newest = Math.max(newest, Number(packet.reply.split(".")[seqWord]));
        }
        return [packet];
      };
      await until("every node has had a delivery", async () => {
        expect((await sign()).error).to.equal(undefined);
        return deliveries.size === nodeNames.length;
      });
      expect(withoutReceipts((await auditOf(place.cluster)).findings)).to.deep.equal([]);
      place.proxy.lie = (packet, link) => {
        if (!isRequest(packet)) return [packet];
        newest += 1;
        for (const [node, { reply, sid }] of deliveries) {
          const words = reply.split(".").with(seqWord, String(newest));
          node.pass({ ...packet, way: "down", sid, reply: words.join(".") });
        }
        const ack = { stream: streamNames.requests, seq: newest };
        link.deliver(packet.reply, Buffer.from(JSON.stringify(ack)));
        return [];
      };
      const { digest, error } = await sign();
      place.proxy.lie = undefined;
      expect(error, "nothing could tell").to.equal(undefined);
      // Some seconds later nodes see that the stream is too short.
      expect(await telling(/history broken/)).to.equal(0);

      const history = await readHistory(place.cluster);
      const requests = history.filter(({ stream }) => stream === streamNames.requests);
      const inputs = requests.flatMap((one) => bodyOf(one)["inputs"] as string[]);
      expect(inputs).to.not.include(digest);
      expect(await codes()).to.include.members([
        "AUDIT_RESULT_WITHOUT_REQUEST",
        "AUDIT_SHARE_WITHOUT_REQUEST",
      ]);
    },
  );

  step(
    "is detected by the nodes at the next genuine request, and they refuse to sign or make checkpoints",
    async () => {
      // Of five nodes three are asked each time, so that one at least has seen both; when all three have, no quorum is left.
      const { error } = await sign();
      expect(error?.code).to.be.oneOf([undefined, "ERR_AUDIT_MISMATCH"]);
      await until(
        "a node halts",
        async () => (await telling(/delivered two different requests as/)) > 0,
      );
      await until("no checkpoints", async () => {
        const pattern =
          /"event":"no-checkpoints-until-an-operator-acts".*entry \d+ of THSM_REQ has changed/;
        return (await telling(pattern)) === nodeNames.length;
      });
      const { code, text } = await place.cluster.thsm("status");
      expect(code, text).to.equal(3);
      expect(text).to.match(
        /WARNING node n\d refuses to sign: THSM_REQ delivered two different requests/,
      );
    },
  );
});
