/** @module Approvers and node administrators for the Ed25519 key of a `JointRig`. */
import { randomBytes } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { cdsDataOf, signedDataOf } from "../../src/keys/ceremony/bundle.js";
import {
  formatStatement,
  parseStatement,
  statementId,
} from "../../src/keys/ceremony/statement-text.js";
import {
  guardDefaults,
  type GuardStatement,
  type SignStatement,
  type StatementHead,
} from "../../src/keys/ceremony/statement.js";
import { unlessRefused } from "../../src/base/errors.js";
import { holdersOf, kskOf, originOf } from "../../src/keys/guard-terms.js";
import type { SignRequest } from "../../src/streams/wire/requests.js";
import { sshKeyTypes, sshSignerOf, type SshSigner } from "../support/ssh-signer.js";
import { keyId, nodes, type JointRig } from "./joint-rig.js";
import { memoryCluster } from "./memory-cluster.js";

const { cluster } = memoryCluster();
const zone = "example.com.";
export const approvers: readonly [SshSigner, SshSigner, SshSigner] = [
  sshSignerOf("a1"),
  sshSignerOf("a2", sshKeyTypes[1]),
  sshSignerOf("a3", sshKeyTypes[2]),
];
export const delaySeconds = 100;

export class GuardRig {
  readonly #rig: JointRig;
  #ttl = 0;

  constructor(rig: JointRig) {
    this.#rig = rig;
    rig.monotonicMs = 0;
  }

  guardText(
    changes: Partial<GuardStatement> = {},
    parties: readonly string[] = this.#rig.record.dealing.parties,
  ): string {
    const { record } = this.#rig;
    return formatStatement({
      action: "guard",
      ...this.#head(),
      authority: record.wasGuarded ? "approvers" : "administrators",
      ...originOf(record),
      ...guardDefaults,
      delay: delaySeconds,
      quorum: 2,
      approvers,
      ...holdersOf(cluster, record, { parties, threshold: 2 }),
      ...changes,
    });
  }

  /** Each statement has another TTL, so that no two cover the same data. */
  signText(changes: Partial<SignStatement> = {}, fromDays = 0, days = 21): string {
    const head = this.#head();
    const inception = Math.floor(Date.now() / 1000) + fromDays * 86_400;
    const tags = [head.key.tag];
    const bundle = {
      inception,
      expiration: inception + days * 86_400,
      ttl: ++this.#ttl,
      keys: tags,
      cds: tags,
    };
    return formatStatement({
      action: "sign",
      ...head,
      dnskeys: [head.key],
      bundles: [bundle],
      ...changes,
    });
  }

  /** Returns the text. */
  async submit(text: string, by: readonly (SshSigner | string)[] = approvers): Promise<string> {
    const approvals = by.map((one) => (typeof one === "string" ? one : one.sign(text)));
    await this.#rig.publish("alice", {
      type: "statement-submitted",
      proposal: this.#rig.record.hash,
      text,
      approvals,
    });
    return text;
  }

  async veto(text: string, by: SshSigner = approvers[0], namespace = "thsm-veto"): Promise<void> {
    await this.#rig.publish("alice", {
      type: "statement-vetoed",
      proposal: this.#rig.record.hash,
      text,
      veto: by.sign(text, namespace),
    });
  }

  async decide(text: string, at: readonly string[] = nodes, verdict = "approve"): Promise<void> {
    for (const node of at)
      await writeFile(join(this.#rig.dataDir(node), "guards", statementId(text)), verdict, {
        mode: 0o600,
      });
    await this.#rig.settle();
  }

  async wait(seconds: number): Promise<void> {
    for (let passed = 0; passed < seconds; passed += 10) {
      this.#rig.monotonicMs! += 10_000;
      await this.#rig.settle();
    }
  }

  /** The nodes that have published this receipt for the statement, in any history. */
  receipts(type: string, text: string): string[] {
    return nodes.filter((node) =>
      this.#rig.bodies.some(
        (one) => one.type === type && one.node === node && one["statement"] === statementId(text),
      ),
    );
  }

  /** The nodes that would sign the statement's CDS RRset with one of their shares. */
  signers(text: string): string[] {
    const statement = parseStatement(text) as SignStatement;
    const data = signedDataOf(statement, statement.bundles[0]!, 59, [cdsDataOf(statement.key)]);
    const request = {
      kind: "sign",
      algorithm: "ed25519",
      encoding: "eddsa",
      inputs: [data.toString("hex")],
    } as SignRequest;
    return nodes.filter((node) => {
      const { custody, directory, store } = this.#rig.running.get(node)!;
      return directory
        .entriesOf(statement.keyId)
        .some(
          (entry) =>
            store.has(entry.binding) &&
            unlessRefused(() => (custody.guardChecks.requireApproved(request, entry), true)),
        );
    });
  }

  #head(): StatementHead {
    const { proposal, guardId: guard } = this.#rig.record;
    return {
      cluster: cluster.name,
      zone,
      keyId,
      key: kskOf(proposal, zone)!,
      guard,
      nonce: randomBytes(16).toString("hex"),
    };
  }
}
