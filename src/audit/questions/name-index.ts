/** @module Looks up key labels, party names and application names in an audit log. */
import { isDealing } from "../../keys/dealing.js";
import { dnskeyNameOf } from "../../keys/group-key.js";
import type { SessionOpened } from "../../streams/wire/audit-events.js";
import type { Proposal } from "../../streams/wire/key-event.js";
import type { AuditedEvent } from "../checks/audit-items.js";
import { DealingIndex, type DealingId, type DealingSummary } from "./dealing-index.js";

/** Takes the events of a replay in order. A session costs a few hundred bytes. */
export class NameIndex {
  readonly #keys = new Map<string, Proposal>();
  readonly #relabelled = new Map<string, string>();
  readonly #activated = new Set<string>();
  readonly #dealings = new DealingIndex();
  /** Built when needed, because opening a public key costs as much as several signatures. */
  #byPublicKey: Map<string | undefined, Proposal[]> | undefined;
  readonly #sessions = new Map<string, SessionOpened>();

  see({ body, message, hadNoEffect }: AuditedEvent): void {
    if (body === undefined || !("type" in body)) return;
    if (body.type === "session-opened") this.#sessions.set(sessionName(body), body);
    // The first proposal of an id is the one that counts.
    if (body.type === "proposed") this.#keys.getOrInsert(body.key, body);
    // It replaces a blank proposal, which has no public key.
    const isGenerated = body.type === "joint-recorded" && body.purpose === "generation";
    if (isGenerated && hadNoEffect !== true) this.#keys.set(body.key, body);
    if (body.type === "relabelled" && body.label !== undefined && hadNoEffect !== true)
      this.#relabelled.set(body.key, body.label);
    if ((body.type === "activated" || body.type === "joint-activated") && hadNoEffect !== true)
      this.#activated.add(body.key);
    if (!isDealing(body)) return;
    this.#dealings.add(body, message.hash, hadNoEffect !== true);
    this.#byPublicKey = undefined;
  }

  /** The key's label after the events so far. */
  label(id: string): string | undefined {
    return this.#relabelled.get(id) ?? this.#keys.get(id)?.label;
  }

  dealing(of: DealingId): DealingSummary | undefined {
    return this.#dealings.find(of);
  }

  /**
   * The keys with a public key in the format of `dnskeyNameOf`: the activated ones first, and then the oldest. A restore can give
   * one a further id, and an interrupted import leaves one that never signed.
   */
  keysOf(publicKey: string): readonly Proposal[] {
    this.#byPublicKey ??= Map.groupBy(this.#keys.values(), dnskeyNameOf);
    const rank = ({ key }: Proposal): number => (this.#activated.has(key) ? 0 : 1);
    return (this.#byPublicKey.get(publicKey) ?? []).toSorted((a, b) => rank(a) - rank(b));
  }

  session(of: { readonly client: string; readonly session: string }): SessionOpened | undefined {
    return this.#sessions.get(sessionName(of));
  }

  /** The node names of a dealing's parties, or for example "party 3" if unknown. */
  parties(of: DealingId, parties: readonly number[]): string[] {
    const names = this.dealing(of)?.parties;
    return parties.map((party) => names?.[party - 1] ?? `party ${party}`);
  }
}

/** Session ids are unique only per client. */
function sessionName({ client, session }: { client: string; session: string }): string {
  return `${client}.${session}`;
}
