/** @module Holds the identities of a test cluster's client and of some nodes, and publishes what their programs never would. */
import { cp, readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import type { KeyInfo } from "../../../src/client/index.js";
import { readKeys } from "../../../src/health/cluster/key-state.js";
import { readIdentityFile } from "../../../src/identity/identity-file.js";
import type { KeyRecord } from "../../../src/keys/key-record.js";
import { openMember, type OpenMember } from "../../../src/streams/members/member.js";
import { acceptHistory } from "../../../src/node/storage/history-check.js";
import type { SignRequest } from "../../../src/streams/wire/requests.js";
import type { ShareMessage } from "../../../src/streams/wire/shares.js";
import { streamNames } from "../../../src/streams/wire/subjects.js";
import type { TestCluster } from "../../support/dev-cluster.js";
import { FakeClient, keySubject } from "../../node/fake-client.js";
import { eventually } from "../../support/eventually.js";
import { timeFromNow } from "../../support/ids.js";
import { configOf } from "../../support/new-nodes.js";

type Key = Pick<KeyInfo, "keyId">;

export class Intruder {
  readonly #cluster: TestCluster;
  readonly #members = new Map<string, { member: OpenMember; sender: FakeClient }>();

  constructor(cluster: TestCluster) {
    this.#cluster = cluster;
  }

  async as(name: string): Promise<{ member: OpenMember; sender: FakeClient }> {
    const known = this.#members.get(name);
    if (known !== undefined) return known;
    const config =
      name === "c1" ? join(this.#cluster.dir, "client/client.toml") : configOf(this.#cluster, name);
    const member = await openMember(config);
    const { connection, cluster } = member;
    const file = await readIdentityFile(join(config, "../identity.json"));
    const key = file.pinProtected
      ? (await file.open(this.#cluster.pin)).key
      : file.openUnprotected();
    const opened = {
      member,
      sender: new FakeClient(name, connection, key, cluster, { name, connection, key }),
    };
    this.#members.set(name, opened);
    return opened;
  }

  async recordOf({ keyId }: Key): Promise<KeyRecord> {
    const { member, sender } = await this.as("c1");
    return (
      (await readKeys(member, sender.reader, undefined)).tracker.get(keyId) ??
      expect.fail("no such key")
    );
  }

  /** Returns the event's hash. */
  async publish(name: string, { keyId: key }: Key, fields: object): Promise<string> {
    const from = name === "c1" ? { client: name } : { node: name, n: 1, prev: "0".repeat(64) };
    const body = { version: 1, key, ...from, time: timeFromNow(), ...fields };
    return (await (await this.as(name)).sender.say(streamNames.keys, keySubject(key), body)).hash;
  }

  /** Each node's answer to a request that skips the library's checks. */
  async ask(
    { keyId, dealing, proposal }: KeyRecord,
    nodes: readonly string[],
    fields: Partial<SignRequest>,
  ): Promise<ShareMessage[]> {
    const { sender } = await this.as("c1");
    const { epoch, protocol, hash, parties: all } = dealing;
    const parties = nodes.map((node) => all.indexOf(node) + 1);
    const usual: object = {
      epoch,
      parties,
      scheme: proposal.scheme,
      hash: undefined,
      ...(protocol === "generation" ? {} : { dealing: hash }),
    };
    const request = sender.request(keyId, { ...usual, ...fields });
    await sender.send(request);
    return await Promise.all(
      nodes.map(
        async (node) =>
          (await eventually(`an answer of ${node}`, () => sender.answerOf(node, request), 60_000))
            .share,
      ),
    );
  }

  async expectRefusal(
    record: KeyRecord,
    nodes: readonly string[],
    fields: Partial<SignRequest>,
    reason: string,
  ): Promise<void> {
    for (const answer of await this.ask(record, nodes, fields)) {
      expect(answer, answer.reason).to.include({ kind: "refusal", code: "ERR_REFUSED_BY_POLICY" });
      expect(answer.reason).to.include(reason);
    }
  }

  /** Copies the NATS store. */
  async saveStore(name: string): Promise<void> {
    await this.close();
    await this.#cluster.down();
    await cp(join(this.#cluster.dir, "nats/store"), this.#cluster.path(name), { recursive: true });
    await this.#cluster.up();
  }

  /** Stops the cluster, and deletes its store or puts a copy back. The administrators accept that, which is the worst case. */
  async replaceStore(name?: string): Promise<void> {
    const { dir } = this.#cluster;
    await this.close();
    await this.#cluster.down();
    await rm(join(dir, "nats/store"), { recursive: true });
    if (name !== undefined)
      await cp(this.#cluster.path(name), join(dir, "nats/store"), { recursive: true });
    for (const node of await readdir(join(dir, "nodes")))
      await acceptHistory(join(dir, "nodes", node, "data"));
  }

  async close(): Promise<void> {
    for (const { member, sender } of this.#members.values()) {
      sender.close();
      await member.connection.close();
    }
    this.#members.clear();
  }
}

export async function shareFiles(
  { dir }: TestCluster,
  nodes: readonly string[],
  { keyId }: Key,
): Promise<string[][]> {
  const lists = await Promise.all(
    nodes.map((node) => readdir(join(dir, "nodes", node, "data/keys"))),
  );
  return lists.map((names) =>
    names.filter((name) => name.startsWith(keyId) && name.endsWith(".share")),
  );
}
