/** @module What a report has of a zone besides its state, for the comparison of signers. */
import type { ReportedZone } from "../streams/channels/machine-report.js";
import { serverKinds, serverStates, signerRoles } from "./zone-causes.js";
import type { ServerKind, ServerState, SignerRole } from "./zone-causes.js";

/** Another server of a zone, as a name server has found it. */
export interface ZoneServer {
  readonly kind: ServerKind;
  readonly address: string;
  readonly state: ServerState;
}

export interface ZoneView {
  readonly role?: SignerRole | undefined;
  /** The signer starts rollovers by itself. */
  readonly rolls?: boolean | undefined;
  /** The DNSKEY RRset, and the keys that sign the SOA RRset, as `ALGORITHM.TAG`. Empty unless both validate. */
  readonly published: readonly string[];
  readonly signers: readonly string[];
  /** When the name server first saw the above. */
  readonly sinceMs: number;
  readonly serial: number | undefined;
  readonly servers: readonly ZoneServer[];
}

/** A later release may know more roles, kinds and states. */
export function viewIn({ role, rolls, keys, since, serial, servers }: ReportedZone): ZoneView {
  const marks = (flag: "isPublished" | "signs"): string[] =>
    keys.flatMap((key) => (key[flag] === true ? `${key.algorithm}.${key.tag}` : []));
  return {
    role: signerRoles.find((one) => one === role),
    rolls: rolls === true,
    published: marks("isPublished"),
    signers: marks("signs"),
    sinceMs: 1000 * since,
    serial,
    servers: servers.flatMap(({ kind: given, address, state }) => {
      const kind = serverKinds.find((one) => one === given);
      return kind
        ? { kind, address, state: serverStates.find((one) => one === state) ?? "unchecked" }
        : [];
    }),
  };
}
