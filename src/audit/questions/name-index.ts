/** @module Looks up key labels, party names and application names in an audit log. */
import { isDealing } from "../../keys/dealing.js";
import { dnskeyNameOf } from "../../keys/group-key.js";
import type { SessionOpened } from "../../streams/audit-events.js";
import type { Proposal } from "../../streams/key-event.js";
import type { AuditedEvent } from "../checks/audit-items.js";

/** Which dealing of a key a request is for. */
interface DealingId {
  readonly key: string;
  readonly epoch: number;
  /** The dealing's hash. It takes precedence, because a refused dealing may have claimed the epoch. */
  readonly dealing?: string | undefined;
}

/** Takes the events of a replay in order. A session costs a few hundred bytes. */
export class NameIndex {
  readonly #keys = new Map<string, Proposal>();
  /** By key and epoch, and by key and hash. */
  readonly #dealings = new Map<string, Proposal>();
  readonly #publicKeys = new Map<Proposal, string | undefined>();
  readonly #sessions = new Map<string, SessionOpened>();

  see({ body, message }: AuditedEvent): void {
    if (body === undefined || !("type" in body)) return;
    if (body.type === "session-opened") this.#sessions.set(sessionName(body), body);
    // The first proposal of an id is the one that counts.
    if (body.type === "proposed" && !this.#keys.has(body.key)) this.#keys.set(body.key, body);
    if (isDealing(body)) {
      const name = dealingName(body);
      if (!this.#dealings.has(name)) this.#dealings.set(name, body);
      this.#dealings.set(`${body.key} ${message.hash}`, body);
    }
  }

  key(id: string): Proposal | undefined {
    return this.#keys.get(id);
  }

  dealing(of: DealingId): Proposal | undefined {
    return this.#dealings.get(`${of.key} ${of.dealing}`) ?? this.#dealings.get(dealingName(of));
  }

  /** Finds a key by its public key in the format of `dnskeyNameOf`. */
  keyOf(publicKey: string): Proposal | undefined {
    return [...this.#keys.values()].find((one) => this.#publicKeyOf(one) === publicKey);
  }

  #publicKeyOf(proposal: Proposal): string | undefined {
    if (!this.#publicKeys.has(proposal)) this.#publicKeys.set(proposal, dnskeyNameOf(proposal));
    return this.#publicKeys.get(proposal);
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

function dealingName({ key, epoch }: Pick<DealingId, "key" | "epoch">): string {
  return `${key} ${epoch}`;
}

/** Session ids are unique only per client. */
function sessionName({ client, session }: { client: string; session: string }): string {
  return `${client}.${session}`;
}
