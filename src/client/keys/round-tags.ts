/** @module Turns round tags on for a cluster, and puts the requirement into new ECDSA dealings. */
import { isEcdsa } from "../../dns/ecdsa-curves.js";
import { signClusterEvent } from "../../streams/wire/cluster-events.js";
import type { Bus } from "../bus.js";
import { requireOfEach } from "../capabilities.js";

const waitMs = 15_000;

/** The field for the record of a new dealing. It depends on no heartbeat, because an identity key signs those. */
export function roundTagsField(
  { keys }: Bus,
  algorithm: string,
  isRequired: boolean = false,
): { roundTags?: true } {
  return (isRequired || keys.areTagsOn) && isEcdsa(algorithm) ? { roundTags: true } : {};
}

/** @throws HsmError `ERR_UNSUPPORTED_MECHANISM` unless all nodes support the tags; `ERR_DEADLINE` */
export async function turnTagsOn(bus: Bus, client: string, signal: AbortSignal): Promise<void> {
  const { keys, health, cluster } = bus;
  if (keys.areTagsOn) return;
  // A node of release 0.4.0 would refuse its share of every later ECDSA key.
  const nodes = cluster.parties.map(({ name }) => name);
  await requireOfEach(
    health,
    { capability: "round-tags", what: "requiring round tags" },
    nodes,
    signal,
  );
  const event = signClusterEvent(bus.identity.require(), { type: "tags-required", client });
  await bus.publisher.publish(event, { signal });
  await keys.catchUp();
  await keys.until("", () => keys.areTagsOn || undefined, AbortSignal.timeout(waitMs));
}
