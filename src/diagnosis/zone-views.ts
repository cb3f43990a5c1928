/** @module What a report says of a zone besides its state, in a form that leaves room for thousands of zones. */
import {
  mostZoneServers,
  zoneServerForm,
  zoneViewForm,
  type MachineReport,
} from "../streams/channels/machine-report.js";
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

type Fields = Pick<MachineReport, "zoneViews" | "zoneServers">;
const emptyView = "- 0 0 - - -";

/** A key that signs ends in `+`, or in `*` if it is not published. A server is its index, with its state unless that is valid. */
export function formatViews(views: readonly ZoneView[]): Required<Fields> {
  const indexes = new Map<string, number>();
  const indexOf = ({ kind, address, state }: ZoneServer): string | [] => {
    const name = `${kind} ${address}`;
    if (!indexes.has(name) && indexes.size < mostZoneServers && zoneServerForm.test(name))
      indexes.set(name, indexes.size);
    return indexes.has(name) ? `${indexes.get(name)}${state === "valid" ? "" : `:${state}`}` : [];
  };
  const zoneViews = views.map(
    ({ role = "-", rolls = false, published, signers, sinceMs, serial = "-", servers }) => {
      const keys = [...new Set([...published, ...signers])].map((key) =>
        signers.includes(key) ? `${key}${published.includes(key) ? "+" : "*"}` : key,
      );
      const lists = [keys, servers.flatMap(indexOf)].map((list) => list.join() || "-");
      const line = [role, Number(rolls), Math.floor(sinceMs / 1000), serial, ...lists].join(" ");
      return zoneViewForm.test(line) ? line : emptyView;
    },
  );
  return { zoneViews, zoneServers: [...indexes.keys()] };
}

export function parseViews({ zoneViews = [], zoneServers = [] }: Fields): ZoneView[] {
  const serverIn = (text: string): ZoneServer | [] => {
    const [index, word = "valid"] = text.split(":");
    const [name, address = ""] = zoneServers[Number(index)]?.split(" ") ?? [];
    const kind = serverKinds.find((one) => one === name);
    // A later release may know more states.
    return kind
      ? { kind, address, state: serverStates.find((one) => one === word) ?? "unchecked" }
      : [];
  };
  return zoneViews.map((line) => {
    const [role, rolls, since, serial, keys = "", servers = ""] = line.split(" ");
    return {
      role: signerRoles.find((one) => one === role),
      rolls: rolls === "1",
      published: keys.match(/\d+\.\d+(?=[+,]|$)/g) ?? [],
      signers: keys.match(/\d+\.\d+(?=[+*])/g) ?? [],
      sinceMs: 1000 * Number(since),
      serial: serial === "-" ? undefined : Number(serial),
      servers: servers.split(",").flatMap(serverIn),
    };
  });
}
