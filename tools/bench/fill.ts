/**
 * @module Fills the streams with the messages of unbatched signatures: a request, two answers and a result each.
 * The messages are unsigned, which only an audit would notice, and they address no node.
 */
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { headers, type NatsConnection } from "nats";
import type { KeyInfo } from "../../src/client/index.js";
import { toBase64url } from "../../src/base/util/encoding.js";
import { readCluster } from "../../src/identity/cluster.js";
import { silentLogger } from "../../src/base/log.js";
import { connectNats } from "../../src/streams/connection/connection.js";
import { formatSubject, type Subject } from "../../src/streams/wire/subjects.js";

const perAcknowledgement = 200;
const signaturesPerReport = 20_000;
/** Of a session that signs for hours; and the seats that it uses, which are taken in turns. */
const signaturesPerSession = 20_000;
const seats = 25;
const size = 128;
const shares = 2;
const perSignature = 2 + shares;

/** `onProgress` hears from time to time how many there are. */
export async function fill(
  dir: string,
  { keyId: key }: KeyInfo,
  count: number,
  onProgress: (done: number) => void,
): Promise<void> {
  const { servers } = await readCluster(join(dir, "client", "cluster.toml"));
  const login = (name: string, folder: string): Promise<NatsConnection> =>
    connectNats({ servers, name, loginFile: join(dir, folder, "login.nk"), log: silentLogger });
  const client = await login("c1", "client");
  const nodes = await Promise.all(
    ["n1", "n2", "n3"].map((name) => login(name, join("nodes", name))),
  );
  const signature = headers();
  signature.set("Thsm-Sig", `ed25519 ${"0".repeat(16)} ${"A".repeat(86)}`);
  const number = toBase64url(randomBytes(size));
  const hash = "0".repeat(64);
  const time = new Date().toISOString();
  const ofAll = { version: 1, key, epoch: 0, client: "c1" };

  const publish = (connection: NatsConnection, subject: Subject, body: object): void => {
    const payload = Buffer.from(JSON.stringify(body));
    connection.publish(formatSubject(subject), payload, { headers: signature });
  };
  /** The stream has all that the connection has published when it acknowledges the last of it. */
  const acknowledged = async (connection: NatsConnection, subject: Subject): Promise<void> => {
    const options = { headers: signature, timeout: 60_000 };
    const reply = await connection.request(formatSubject(subject), "{}", options);
    const { error } = reply.json<{ error?: { description?: string } }>();
    if (error !== undefined) throw new Error(`not stored: ${error.description}`);
  };

  try {
    let session = "";
    for (let i = 0; i < count / perSignature; i++) {
      if (i % signaturesPerSession === 0) session = toBase64url(randomBytes(16));
      const rid = toBase64url(randomBytes(16));
      const spot = { client: "c1", session, seat: i % seats } as const;
      const ids = { session, rid };
      // Party 32 is nobody: each node sees that it is not asked.
      const asked = { kind: "sign", seq: i + 1, parties: [32], inputs: [hash], attempt: 1 };
      const terms = { algorithm: "rsa", scheme: "shoup", encoding: "pkcs1v15", hash: "sha256" };
      const request = { ...ofAll, ...ids, ...asked, ...terms, expires: time };
      publish(client, { kind: "request", ...spot }, request);
      for (let share = 0; share < shares; share++) {
        const index = (i + share) % nodes.length;
        const node = `n${index + 1}`;
        const chain = { request: hash, reqSeq: i, time, n: i, prev: hash };
        const answer = { ...ofAll, ...ids, node, party: index + 1, shares: [number], ...chain };
        const connection = nodes[index];
        if (connection !== undefined) publish(connection, { kind: "share", node, ...spot }, answer);
      }
      const audit = { kind: "client-audit", client: "c1", session } as const;
      const result = { type: "result", quorum: [1, 2], signatures: [number], elapsedMs: 9 };
      publish(client, audit, { ...ofAll, ...ids, ...result, time, n: i, prev: hash });
      if (i % perAcknowledgement > 0) continue;
      await Promise.all([
        acknowledged(client, { kind: "request", ...spot }),
        acknowledged(client, audit),
        ...nodes.map((one, index) =>
          acknowledged(one, { kind: "share", node: `n${index + 1}`, ...spot }),
        ),
      ]);
      if (i % signaturesPerReport === 0) onProgress(perSignature * i);
    }
  } finally {
    await Promise.all([client, ...nodes].map((one) => one.close()));
  }
}
