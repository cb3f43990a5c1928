/** @module Guards a key on a development cluster, and has it sign approved RRsets. */
import { hash as digestOf, randomBytes, verify } from "node:crypto";
import { expect } from "chai";
import { bundleTypes, signedDataOf } from "../../../src/keys/ceremony/bundle.js";
import { formatStatement, statementId } from "../../../src/keys/ceremony/statement-text.js";
import {
  statementKeyOf,
  type Bundle,
  type SignStatement,
} from "../../../src/keys/ceremony/statement.js";
import {
  dnskeyOf,
  publicKeyObject,
  type ApprovedStatement,
  type GuardTerms,
  type HsmClient,
  type KeyInfo,
} from "../../../src/client/index.js";
import type { Dnskey } from "../../../src/dns/dnskey.js";
import type { TestCluster } from "../../support/dev-cluster.js";
import { dnssecAlgorithms, zone, type Algorithm } from "../../keys/limited-requests.js";
import { eventually } from "../../support/eventually.js";
import type { Machines } from "../../support/joined-cluster.js";
import { sshSignerOf, type SshSigner } from "../../support/ssh-signer.js";
import { configOf } from "../../support/new-nodes.js";
import type { ShownGuard } from "../../../src/identity/approvals/requests.js";
import { AdminConsole } from "../../support/console.js";
import type { Action } from "../../../src/identity/approvals/verdict.js";

export const ann: SshSigner = sshSignerOf("ann");
export const ben: SshSigner = sshSignerOf("ben", "ecdsa-sha2-nistp256");
export const cleo: SshSigner = sshSignerOf("cleo", "sk-ssh-ed25519@openssh.com");
export const approvers: readonly SshSigner[] = [ann, ben, cleo];
export const firstTerms: Omit<GuardTerms, "keyId"> = { zone, approvers, quorum: 2 };

export function approved(text: string, by: readonly SshSigner[] = approvers): ApprovedStatement {
  return { text, approvals: by.map((one) => one.sign(text)) };
}

export async function currentKey(
  client: HsmClient,
  { keyId }: Pick<KeyInfo, "keyId">,
): Promise<KeyInfo> {
  return await eventually("the key", async () =>
    (await client.keys("dns")).find((one) => one.keyId === keyId),
  );
}

function consoleOf(cluster: TestCluster | Machines, node: string): Promise<AdminConsole> {
  return AdminConsole.open(
    "at" in cluster ? cluster.at(node, "node.toml") : configOf(cluster, node),
  );
}

export async function shownGuard(
  cluster: TestCluster | Machines,
  node: string,
  text: string,
): Promise<ShownGuard> {
  const console = await consoleOf(cluster, node);
  return await eventually(
    `the guard on ${node}`,
    async () => (await console.guards()).find((one) => one.text === text),
    120_000,
  );
}

export async function decideGuard(
  cluster: TestCluster | Machines,
  nodes: readonly string[],
  text: string,
  verdict: Action = "approve",
): Promise<void> {
  for (const node of nodes) {
    await shownGuard(cluster, node, text);
    await (await consoleOf(cluster, node)).submit(statementId(text), verdict, "guard");
  }
}

/** A complete guard for example.com, with two of `approvers`. Returns the key with it. */
export async function guardKey(
  cluster: TestCluster | Machines,
  client: HsmClient,
  key: KeyInfo,
  terms: Partial<GuardTerms> = {},
): Promise<KeyInfo> {
  const guard = approved(await client.draftGuard({ ...firstTerms, keyId: key.keyId, ...terms }));
  await client.submitStatement(guard, { waitMs: 0 });
  await decideGuard(cluster, key.parties, guard.text);
  const result = await client.submitStatement(guard, { waitMs: 120_000 });
  expect(result.awaits, JSON.stringify(result)).to.equal(undefined);
  return await currentKey(client, key);
}

/** A statement with one bundle. */
export interface Ceremony {
  readonly text: string;
  readonly statement: SignStatement;
  readonly bundle: Bundle;
  readonly ksk: Buffer;
  readonly zsk: Buffer;
  /** What the KSK signs for the DNSKEY RRset. */
  readonly data: Buffer;
}

/** Each call has another ZSK. */
export function ceremonyFor(key: KeyInfo): Ceremony {
  const { id, statement: guard } = key.guard ?? expect.fail("the key has no guard");
  const zsk = { flags: 256, algorithm: guard.key.algorithm, key: randomBytes(64) };
  const line = statementKeyOf(guard.zone, zsk);
  if (line.tag === guard.key.tag) return ceremonyFor(key);
  const inception = Math.floor(Date.now() / 1000);
  const bundle = {
    inception,
    expiration: inception + 86_400,
    ttl: 3600,
    keys: [guard.key.tag, line.tag],
    cds: [guard.key.tag],
  };
  const statement: SignStatement = {
    ...guard,
    action: "sign",
    guard: id,
    dnskeys: [guard.key, line],
    bundles: [bundle],
  };
  const records = {
    ksk: rdataOf(dnskeyOf(publicKeyObject(key), key.policy.hashes)),
    zsk: rdataOf(zsk),
  };
  const data = signedDataOf(statement, bundle, bundleTypes.DNSKEY, Object.values(records));
  return { text: formatStatement(statement), statement, bundle, ...records, data };
}

function rdataOf({ flags, algorithm, key }: Dnskey): Buffer {
  return Buffer.concat([Buffer.of(flags >> 8, flags & 0xff, 3, algorithm), key]);
}

/** Fails unless the key makes a valid signature of this RRSIG data. */
export async function signRrset(
  client: HsmClient,
  key: KeyInfo,
  preimage: Buffer,
  timeoutMs = 60_000,
): Promise<void> {
  const { encoding, hash } = dnssecAlgorithms[preimage[2] as Algorithm];
  const input =
    hash === undefined
      ? { data: preimage }
      : { hash, data: digestOf(hash, preimage, "buffer"), preimage };
  const session = await client.openSession(key.token, "ceremony");
  try {
    const signature = await session.sign({ keyId: key.keyId, encoding, ...input }, { timeoutMs });
    expect(
      verify(hash, preimage, { key: publicKeyObject(key), dsaEncoding: "ieee-p1363" }, signature),
    ).to.equal(true);
  } finally {
    await session.close();
  }
}

export async function holdCeremony(
  client: HsmClient,
  key: KeyInfo,
  by: readonly SshSigner[] = [ann, cleo],
): Promise<Ceremony> {
  const ceremony = ceremonyFor(await currentKey(client, key));
  await client.submitStatement(approved(ceremony.text, by));
  await signRrset(client, key, ceremony.data);
  return ceremony;
}
