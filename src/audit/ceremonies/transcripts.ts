/** @module Collects the transcripts of all statements during an audit. Only events that count by the rules are included. */
import { approvalNamespace, sshSigner, vetoNamespace } from "../../keys/ceremony/ssh-signature.js";
import {
  formatStatement,
  parseStatement,
  statementId,
} from "../../keys/ceremony/statement-text.js";
import type { Approver } from "../../keys/ceremony/statement.js";
import { guardsOf, signStatementsOf, statementWith, vetoOf } from "../../keys/guard-record.js";
import type { KeyRecord } from "../../keys/key-record.js";
import type { AuditedEvent, AuditItem } from "../checks/audit-items.js";
import { KeyOperations } from "../questions/key-operations.js";
import { rrsigsOf } from "./rrsigs.js";
import type { ApproverSignature, CeremonyRrsig, Delivery, Transcript } from "./transcript.js";
import type { Cluster } from "../../identity/cluster.js";

type Delivered = Delivery & { readonly signature: string };

interface Collected {
  readonly key: string;
  readonly text: string;
  delivery: Delivery;
  approvals: Delivered[];
  readonly vetoes: Delivered[];
  readonly rrsigs: CeremonyRrsig[];
  omitted: number;
}

export class Transcripts {
  readonly operations: KeyOperations;
  readonly #maxRrsigs: number;
  /** By statement id. */
  readonly #collected = new Map<string, Collected>();

  /** `maxRrsigs` is per statement: a client can have one RRset signed without end. */
  constructor(cluster: Cluster, maxRrsigs: number = Infinity) {
    this.operations = new KeyOperations(cluster);
    this.#maxRrsigs = maxRrsigs;
  }

  add(item: AuditItem): void {
    if (item.type === "event") {
      this.operations.add(item.event);
      this.#addEvent(item.event);
    }
    if (item.type !== "signing" || item.verdict === undefined) return;
    const record = this.operations.record(item.signing.request.key);
    if (record === undefined) return;
    for (const { id, statement } of signStatementsOf(record)) {
      const one = this.#collected.get(id);
      if (one === undefined) continue;
      one.rrsigs.push(...rrsigsOf(statement, record.proposal, item.signing, item.verdict));
      one.omitted += one.rrsigs.splice(this.#maxRrsigs).length;
    }
  }

  /** In the order of THSM_KEY. */
  list(): Transcript[] {
    return [...this.#collected].flatMap(([id, one]) => {
      const record = this.operations.record(one.key);
      // A client's requests for a guard displace its earlier ones.
      return record && (statementWith(record, id) ?? vetoOf(record, id))
        ? [transcriptOf(record, id, one)]
        : [];
    });
  }

  #addEvent({ message: { hash, seq }, body }: AuditedEvent): void {
    if (body === undefined || !("type" in body)) return;
    if (body.type !== "statement-submitted" && body.type !== "statement-vetoed") return;
    const { key, text, client, time } = body;
    const [record, id, delivery] = [
      this.operations.record(key),
      statementId(text),
      { client, time, seq },
    ];
    if (record === undefined) return;
    const one = this.#collected.get(id) ?? {
      key,
      text,
      delivery,
      approvals: [],
      vetoes: [],
      rrsigs: [],
      omitted: 0,
    };
    if (body.type === "statement-vetoed") {
      if ((vetoOf(record, id)?.vetoedBy.length ?? 0) <= one.vetoes.length) return;
      one.vetoes.push({ ...delivery, signature: body.veto });
    } else {
      if (statementWith(record, id)?.hash !== hash || one.approvals.length > 0) return;
      one.delivery = delivery;
      one.approvals = body.approvals.map((signature) => ({ client, time, seq, signature }));
    }
    this.#collected.set(id, one);
  }
}

function transcriptOf(record: KeyRecord, id: string, collected: Collected): Transcript {
  const { text, delivery, approvals, vetoes, rrsigs, omitted } = collected;
  const statement = parseStatement(text);
  const [submitted, veto] = [statementWith(record, id), vetoOf(record, id)];
  const guard = guardsOf(record).find((one) => one.id === statement.guard);
  const present = guard?.statement.approvers ?? [];
  const added = statement.action === "guard" ? statement.approvers : [];
  const approvers = [
    ...present,
    ...added.filter(({ key }) => !present.some((one) => one.key === key)),
  ];
  return {
    id,
    label: record.label,
    ...delivery,
    text,
    statement,
    state: submitted?.state ?? (veto?.hash === undefined ? "not-submitted" : "vetoed"),
    guard: guard && { id: guard.id, text: formatStatement(guard.statement) },
    approvers,
    approvals: signaturesBy(approvers, approvals, text, approvalNamespace),
    vetoes: signaturesBy(present, vetoes, text, vetoNamespace),
    bound: submitted?.bound.toSorted() ?? [],
    closed: veto?.closed.toSorted() ?? [],
    rrsigs: rrsigs.toSorted((one, other) => one.inception - other.inception || one.seq - other.seq),
    omitted,
  };
}

/** One for each approver who has signed. A submission may also have repeats, and signatures of strangers. */
function signaturesBy(
  approvers: readonly Approver[],
  delivered: readonly Delivered[],
  text: string,
  namespace: string,
): ApproverSignature[] {
  const byKey = new Map(delivered.map((one) => [sshSigner(text, one.signature, namespace), one]));
  return approvers.flatMap((approver) => {
    const one = byKey.get(approver.key);
    return one === undefined ? [] : [{ ...approver, ...one }];
  });
}
