/** @module The identities of a simulated cluster, its cluster.toml, and how its members write and read key events. */
import { hash as digestOf } from "node:crypto";
import { Cluster, type ClusterFile } from "../../src/identity/cluster.js";
import { IdentityKey } from "../../src/identity/identity-key.js";
import type { CustodianSet } from "../../src/keys/key-record.js";
import { signMessage, type SignedMessage } from "../../src/streams/wire/envelope.js";
import { formatVersion } from "../../src/streams/wire/fields.js";
import { formatSubject, streamNames } from "../../src/streams/wire/subjects.js";
import { majorityOf } from "../../src/base/util/threshold.js";
import { memoized } from "./memo.js";

export const token = "zones";
/** alice and bob run honest software. The attacker owns mallory, who starts outside the token. */
const clients = ["alice", "bob", "mallory"];
const identities = new Map<string, IdentityKey>();

/** No node has this capability. */
export const unknownFeature = "time-travel";
/** The honest custodians, whom `[keys]` lists. */
export const custodians: CustodianSet = custodiansOf("ann", "ben");

export function custodiansOf(...names: string[]): CustodianSet {
  const named = names.map((name) => ({ name, key: digestOf("sha512", name, "base64url") }));
  return { custodians: named, opening: names.length };
}

export function identityOf(name: string): IdentityKey {
  const key = identities.get(name) ?? new IdentityKey(digestOf("sha256", name, "buffer"));
  identities.set(name, key);
  return key;
}

/** Each process needs its own, because it changes. `change` has the rosters after the first. */
export function clusterOf(nodes: readonly string[], change: readonly object[]): Cluster {
  const roster = { quorum: majorityOf(nodes.length), change };
  const more = { keys: { custodians: custodians.custodians }, operator: [entryOf("op")], roster };
  return new Cluster(Object.assign(fileOf(nodes, ["alice", "bob"]), more), "/");
}

export function fileOf(nodes: readonly string[], members: readonly string[]): ClusterFile {
  return {
    version: 1,
    name: "simulated",
    servers: ["nats://127.0.0.1:4222"],
    node: nodes.map(entryOf),
    client: clients.map(entryOf),
    token: [
      { name: token, clients: members },
      { name: "other", clients: ["mallory"] },
    ],
  };
}

export function entryOf(name: string): { name: string; identity: string; login: string } {
  const login = `U${name.toUpperCase().replace("1", "I").padEnd(55, "A")}`;
  return { name, identity: identityOf(name).publicKey.text, login };
}

/** An event of THSM_KEY in the name of `sender`. */
export function keyEvent(sender: string, key: string, fields: object): SignedMessage {
  const body = { version: formatVersion, key, time: new Date().toISOString(), ...fields };
  const subject = formatSubject({ kind: "key", key });
  return signMessage(identityOf(sender), streamNames.keys, subject, body);
}

/** The fields of a message that the simulator looks at. Which of them are present depends on `type`. */
export interface Body {
  readonly type: string;
  readonly key: string;
  readonly time: string;
  readonly proposal: string;
  readonly client?: string;
  readonly node?: string;
  readonly n: number;
  readonly epoch: number;
  readonly threshold: number;
  readonly parties: readonly string[];
  readonly members: readonly string[];
  readonly public: string;
  readonly sealingKey: string;
  readonly ciphertext: string;
  readonly id: string;
  readonly after: string;
  readonly ends: string;
  readonly reason?: string;
  readonly redeal?: string;
  readonly restores?: string;
  readonly token: string;
  readonly joint?: string;
  readonly purpose?: string;
  readonly dealers: readonly number[];
  readonly holds: readonly string[];
  readonly requires?: readonly string[];
  readonly statement?: string;
  readonly guard?: string;
  readonly roster?: string;
  readonly approval?: string;
  readonly approvals?: readonly string[];
  readonly newest?: string;
  readonly custodianKeys?: readonly string[];
}

/** Reads a message without any code of the product. */
export const bodyOf: (message: Pick<SignedMessage, "payload">) => Body = memoized(
  ({ payload }) => JSON.parse(Buffer.from(payload).toString()) as Body,
  ({ payload }) => payload,
);
