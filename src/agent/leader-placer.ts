/** @module Observes `THSM_REQ` for `leader-plan.ts`, and asks the stream's leader to hand over to the connection's server. */
import type { StreamInfo } from "@nats-io/jetstream";
import type { NatsConnection } from "nats";
import { placementCalls } from "../deployment/agent-permissions.js";
import { HsmError, reasonOf, unlessRefused } from "../base/errors.js";
import type { Logger } from "../base/log.js";
import { StreamReader } from "../streams/access/read.js";
import { canChooseLeader } from "../streams/connection/server-versions.js";
import { parseSubject, sharesTo, streamNames } from "../streams/wire/subjects.js";
import { listConnections } from "./connection-list.js";
import { initialPlacement, planLeader, type Observation } from "./leader-plan.js";
import { mayHaveDiverged } from "./replica/leadership.js";

const stream = streamNames.requests;
const timeout = 5000;

export class LeaderPlacer {
  readonly #connection: NatsConnection;
  readonly #reader: StreamReader;
  readonly #log: Logger;
  #placement = initialPlacement;
  #lastSeq = Infinity;

  constructor(connection: NatsConnection, log: Logger) {
    this.#connection = connection;
    this.#reader = new StreamReader(connection);
    this.#log = log;
  }

  /** Call this about once a second while requests arrive. A failure raises no warning, because signing does not depend on the placement. */
  async pass(isAllowed: boolean, distanceMs: number): Promise<void> {
    const { server_name: server = "", version = "" } = this.#connection.info ?? {};
    const seen =
      isAllowed && canChooseLeader(version)
        ? await this.#observe(server, distanceMs).catch(() => undefined)
        : undefined;
    const plan = planLeader(this.#placement, seen, { server, distanceMs }, performance.now());
    this.#placement = plan.placement;
    if (!plan.shouldMove) return;
    const { leader, pauseMs } = plan.placement;
    try {
      await this.#call(placementCalls.stepDown, { placement: { preferred: server } });
      this.#log.info(
        { event: "leader-handover", stream, leader },
        "a stream's leader hands over to this server, which is nearer to the signing clients",
      );
    } catch (error) {
      this.#log.info(
        { event: "leader-handover-failed", stream, leader, reason: reasonOf(error), pauseMs },
        "cannot move a stream's leader to this server",
      );
    }
  }

  async #observe(server: string, distanceMs: number): Promise<Observation> {
    const startedMs = performance.now();
    const info = await this.#call<StreamInfo>(`$JS.API.STREAM.INFO.${stream}`, {});
    const roundTripMs = performance.now() - startedMs;
    const { cluster, config, state } = info;
    // A leader that is near stays, wherever the requests come from.
    const isSampled = state.last_seq > this.#lastSeq && roundTripMs >= distanceMs;
    this.#lastSeq = state.last_seq;
    return {
      leader: cluster?.leader ?? "",
      followers: cluster?.replicas ?? [],
      roundTripMs,
      mayHaveDiverged: mayHaveDiverged({ config, state }),
      isRequestLocal: isSampled ? await this.#isSenderAt(server, state.last_seq) : undefined,
    };
  }

  /** The sender's connection is the one that subscribes to the answers. The server reports that, so clients announce nothing. */
  async #isSenderAt(server: string, seq: number): Promise<boolean | undefined> {
    const entry = await this.#reader.at(stream, seq);
    if (entry === undefined || !("message" in entry)) return undefined;
    const subject = unlessRefused(() => parseSubject(entry.message.subject));
    if (subject?.kind !== "request") return undefined;
    const filter = { filter_subject: sharesTo(subject.client, subject.session) };
    const listed = await listConnections(this.#connection, server, filter);
    return listed && listed.length > 0;
  }

  /** Never retries, because a repeated step-down would cause a second election. */
  async #call<T>(subject: string, body: object): Promise<T> {
    const message = await this.#connection.request(subject, JSON.stringify(body), { timeout });
    const reply = message.json<T & { error?: { description?: string } }>();
    if (reply.error === undefined) return reply;
    throw new HsmError("ERR_BROKER", `NATS refused ${subject}: ${reply.error.description}`);
  }
}
