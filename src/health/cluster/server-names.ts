/** @module NATS has no name for a replica that has been down since the stream's leader started. */
import type { ClusterInfo } from "@nats-io/jetstream";
import { addressOf, type Greeting } from "../../streams/connection/greetings.js";

export const placeholder: RegExp = /Server name unknown at this time \(peerID: \w+\)/;

/** Gives such a replica the name that another stream knows, or else the address of the only server that it can be. */
export function nameReplicas(streams: readonly ClusterInfo[], greeted: readonly Greeting[]): void {
  const known = new Set(streams.flatMap(namesIn));
  const addresses = greeted.flatMap(({ name = "", server }) =>
    known.has(name) ? [] : addressOf(server),
  );
  for (const stream of streams) {
    const names = [...known].filter((name) => !namesIn(stream).includes(name));
    const [only, ...others] = names.length > 0 ? names : addresses;
    const replica = stream.replicas?.find(({ name }) => placeholder.test(name));
    if (replica !== undefined && only !== undefined && others.length === 0) replica.name = only;
  }
}

function namesIn({ leader, replicas = [] }: ClusterInfo): string[] {
  const names = replicas.map(({ name }) => name).filter((name) => !placeholder.test(name));
  return leader ? [leader, ...names] : names;
}
