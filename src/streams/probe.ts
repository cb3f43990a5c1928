/** @module Tests whether a login may publish to a stream, with a message that the stream is certain to refuse. */
import { headers, type MsgHdrs, type NatsConnection } from "nats";

/** No stream has this name, so the stream that receives the probe answers with an error and stores nothing. */
const expectedStream = "THSM_NONE";

/**
 * The headers of a probe. Undefined in a cluster of servers before 2.10.27: some of those replicate a message before
 * they check this header, and count each such refusal against the stream's sequence numbers.
 */
export function probeHeaders({ info }: Pick<NatsConnection, "info">): MsgHdrs | undefined {
  if (info === undefined) return undefined;
  const isRecent = info.version.localeCompare("2.10.27", "en", { numeric: true }) >= 0;
  if (info.cluster !== undefined && !isRecent) return undefined;
  const probe = headers();
  probe.set("Nats-Expected-Stream", expectedStream);
  return probe;
}
