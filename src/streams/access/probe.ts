/** @module Requests that store nothing, and show whether a login may publish to a stream and whether it has a leader. */
import { headers, PermissionViolationError, type MsgHdrs, type NatsConnection } from "nats";
import { isLeaderless, isTransient } from "./replies.js";
import { streamNames } from "../wire/subjects.js";

const timeout = 2000;

/** Asks whether the connection's server reaches a stream's leader. Never rejects. */
export type LeaderProbe = (connection: NatsConnection) => Promise<"led" | "leaderless" | "denied">;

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

/** A client may not ask for a stream's state, but only a leader refuses its publication. */
export function leaderProbe(name: string, isClient: boolean): LeaderProbe {
  const isLed = async (connection: NatsConnection): Promise<boolean> => {
    if (!isClient) {
      const subject = `$JS.API.STREAM.INFO.${streamNames.audit}`;
      const reply = await connection.request(subject, "", { timeout });
      return !isTransient(reply) && !isLeaderless(reply);
    }
    const refused = probeHeaders(connection);
    const subject = `thsm.v1.audit.client.${name}.probe`;
    if (refused !== undefined) await connection.request(subject, "", { timeout, headers: refused });
    return true;
  };
  return (connection) =>
    isLed(connection).then(
      (led) => (led ? "led" : "leaderless"),
      (error: Error) => (error.cause instanceof PermissionViolationError ? "denied" : "leaderless"),
    );
}
