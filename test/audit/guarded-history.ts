/** @module A history with a locked or guarded RSA key, in which nodes answer whatever a test asks. */
import { hash } from "node:crypto";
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
import { statementWith, vetoOf } from "../../src/keys/guard-record.js";
import { vetoDigest } from "../../src/keys/guard-succession.js";
import { holdersOf, kskOf, originOf } from "../../src/keys/guard-terms.js";
import type { KeyRecord } from "../../src/keys/key-record.js";
import { KeyTracker } from "../../src/keys/key-tracker.js";
import type { SignedMessage } from "../../src/streams/wire/envelope.js";
import type { SignRequest } from "../../src/streams/wire/requests.js";
import type { KeptStream } from "../../src/streams/wire/subjects.js";
import { sshKeyTypes, sshSignerOf, type SshSigner } from "../support/ssh-signer.js";
import { HistoryBuilder, type Session } from "./history.js";

export const zone = "example.com.";
export const day = 86_400;
/** One of each key type. */
export const approvers: readonly SshSigner[] = sshKeyTypes.map((type, i) =>
  sshSignerOf(`a${i + 1}`, type),
);

export class GuardedHistory extends HistoryBuilder {
  readonly #keys = new KeyTracker(this.cluster);
  readonly session: Session = this.openSession();
  readonly start: number = Math.floor(Date.parse(this.time()) / 1000);
  #ttl = 0;

  constructor(born: "locked" | "open" = "locked") {
    super();
    this.makeKey(this.session, born === "locked" ? { version: 2, requires: ["guard"] } : {});
  }

  get record(): KeyRecord {
    return this.#keys.get(this.key)!;
  }

  override put(stream: KeptStream, message: SignedMessage): number {
    const seq = super.put(stream, message);
    if (stream === "THSM_KEY")
      unlessRefused(() => this.#keys.apply({ ...message, seq, time: this.time() }));
    return seq;
  }

  guardText(changes: Partial<GuardStatement> = {}): string {
    const { record } = this;
    return formatStatement({
      action: "guard",
      ...this.#head(),
      authority: record.wasGuarded ? "approvers" : "administrators",
      ...originOf(record),
      ...guardDefaults,
      quorum: 2,
      approvers,
      ...holdersOf(this.cluster, record),
      ...changes,
    });
  }

  /** Brings a guard into force, and returns its text. */
  guard(boundBy: readonly string[] = this.nodes, changes: Partial<GuardStatement> = {}): string {
    const text = this.submit(this.guardText(changes));
    if (changes.move !== undefined)
      this.receipts("guard-continued", text, this.nodes, { vetoes: vetoDigest(this.record) });
    this.receipts("guard-confirmed", text, this.nodes);
    this.receipts("guard-bound", text, boundBy);
    return text;
  }

  /** Bundles of 21 days that begin on these days. Each statement has another TTL. */
  signText(days: readonly number[] = [0], zskTag?: number): string {
    const head = this.#head();
    const zsks = zskTag === undefined ? [] : [{ ...head.key, flags: 256, tag: zskTag }];
    const dnskeys = [head.key, ...zsks];
    const rrsets = { ttl: ++this.#ttl, keys: dnskeys.map(({ tag }) => tag), cds: [head.key.tag] };
    const bundles = days.map((from) => ({
      inception: this.start + from * day,
      expiration: this.start + (from + 21) * day,
      ...rrsets,
    }));
    return formatStatement({ action: "sign", ...head, dnskeys, bundles });
  }

  submit(text: string, by: readonly SshSigner[] = approvers): string {
    const approvals = by.map((one) => one.sign(text));
    this.clientKeyEvent("statement-submitted", { proposal: this.record.hash, text, approvals });
    return text;
  }

  veto(text: string, by: SshSigner = approvers[0]!): void {
    this.clientKeyEvent("statement-vetoed", {
      proposal: this.record.hash,
      text,
      veto: by.sign(text, "thsm-veto"),
    });
  }

  receipts(type: string, text: string, nodes: readonly string[], more: object = {}): void {
    const statement = statementId(text);
    const proposal = (type === "statement-closed" ? vetoOf : statementWith)(
      this.record,
      statement,
    )?.hash;
    for (const node of nodes)
      this.nodeKeyEvent(node, type, { party: undefined, proposal, statement, ...more });
  }

  #head(): StatementHead {
    const { proposal, guardId: guard } = this.record;
    const nonce = this.digest(this.id()).slice(0, 32);
    return {
      cluster: this.cluster.name,
      zone,
      keyId: this.key,
      key: kskOf(proposal, zone)!,
      guard,
      nonce,
    };
  }
}

export function inputOf(data: Buffer): Partial<SignRequest> {
  return { inputs: [hash("sha256", data, "hex")], preimages: [data.toString("hex")] };
}

/** For the CDS RRset of the statement's first key set. */
export function cdsInputOf(text: string): Partial<SignRequest> {
  const statement = parseStatement(text) as SignStatement;
  return inputOf(signedDataOf(statement, statement.bundles[0]!, 59, [cdsDataOf(statement.key)]));
}
