/**
 * @module Aggregates the verified items of `replayHistory` by key, application, node and hour, in bounded
 * memory.
 */
import type {
  AuditEvent,
  Misbehaviour,
  NodeCleared,
  SessionOpened,
} from "../../streams/wire/audit-events.js";
import { isDealing } from "../../keys/dealing.js";
import type { Proposal } from "../../streams/wire/key-event.js";
import { isStep, type KeyEvent } from "../../streams/wire/keys.js";
import type { SignRequest } from "../../streams/wire/requests.js";
import type { ShareMessage } from "../../streams/wire/shares.js";
import type { AuditedEvent, AuditItem } from "../checks/audit-items.js";
import type { SigningAssessment } from "../../keys/evidence/recombine.js";
import { isInScope, isSigningInScope, timeNear, type AuditScope } from "../checks/scope.js";
import type { Signing } from "../checks/signing-record.js";
import { byStream } from "../history/sources.js";
import { hourMs } from "../../base/util/durations.js";
import { DealingIndex } from "./dealing-index.js";
import type {
  ApplicationStatistics,
  BlameStatistics,
  Clearing,
  CodeStatistics,
  HourStatistics,
  KeyStatistics,
  NodeStatistics,
  SigningCounts,
  UseStatistics,
} from "./statistics-records.js";
import { Durations, Tally } from "../checks/tallies.js";
import { isClusterBody } from "../../streams/wire/cluster-events.js";

/** Eleven years. Members choose the timestamps, and false ones must not fill memory. */
const maxHours = 100_000;
const maxSessions = 100_000;
const maxClearings = 1000;

/** The daemon names an application `knotd[4711]`, and thsm itself `thsm sign 4711`. Any other digits belong to the name. */
const processId = /\[\d+\]$|(?<=^thsm (?:sign|ceremony)) \d+$/;

interface Session {
  readonly client: string;
  readonly application: string;
  isCounted: boolean;
}

export class Statistics {
  readonly #scope: AuditScope;
  /** Of the requests for signatures. */
  readonly latency: Durations = new Durations();
  readonly keys: Tally<KeyStatistics> = new Tally(50_000);
  readonly applications: Tally<ApplicationStatistics> = new Tally();
  readonly uses: Tally<UseStatistics> = new Tally(20_000);
  readonly nodes: Tally<NodeStatistics> = new Tally();
  readonly blames: Tally<BlameStatistics> = new Tally();
  readonly refusals: Tally<CodeStatistics> = new Tally();
  readonly failures: Tally<CodeStatistics> = new Tally();
  readonly hours: Tally<HourStatistics> = new Tally(maxHours);
  readonly clearings: Clearing[] = [];
  /** Number of attempts → how many requests needed that many. */
  readonly attempts: Map<number, number> = new Map();
  readonly #dealings = new DealingIndex();
  readonly #sessions = new Tally<Session>(maxSessions);
  requests = 0;
  signatures = 0;
  decryptions = 0;
  failed = 0;
  /** Requests that no event closes. */
  open = 0;
  /** First signatures of new keys. */
  tests = 0;
  /** Requests for share proofs. */
  explanations = 0;
  /** When the earliest and the latest entry were stored, by the server's clock. */
  period: { firstMs: number; lastMs: number } | undefined;
  #counted: Uint8Array | undefined;

  /** `nodes` are the cluster's nodes, which are listed even if they published nothing. */
  constructor(nodes: readonly string[], scope: AuditScope = {}) {
    this.#scope = scope;
    for (const node of nodes) this.#node(node);
  }

  /** Adds an event or a signing. Findings are ignored. */
  add(item: AuditItem): void {
    if (item.type === "event") this.#event(item.event);
    else if (item.type === "signing") this.#signing(item.signing, item.verdict);
  }

  /** Has every public field. Their names are stable within a version of the report. */
  toJSON(): object {
    const keys = this.keys.values().map(({ life, ...key }) => {
      const steps = [...life].map(([type, { by, time, seq }]) => ({
        type,
        by: [...by],
        time,
        seq,
      }));
      return { ...key, life: steps };
    });
    const attempts = Object.fromEntries(this.attempts);
    return Object.assign({}, this, { attempts, keys, keysLeftOut: this.keys.left });
  }

  #event(event: AuditedEvent): void {
    const { stream, message, body } = event;
    const { seq, payload, time } = message;
    const ms = Date.parse(time);
    const hour = this.#hour(ms);
    if (!Number.isNaN(ms)) {
      const { firstMs = ms, lastMs = ms } = this.period ?? {};
      this.period = { firstMs: Math.min(firstMs, ms), lastMs: Math.max(lastMs, ms) };
    }
    // The parts of a message follow each other, and share its bytes.
    if (hour !== undefined && payload !== this.#counted) hour.bytes[stream] += payload.length;
    this.#counted = payload;
    if (body === undefined || isClusterBody(body) || "inputs" in body || "object" in body) return;
    // Sessions and keys from before the period may sign within it.
    if ("type" in body && body.type === "session-opened") this.#opened(body);
    else if ("proposal" in body || ("type" in body && isDealing(body))) this.#keyEvent(body, event);
    else if (isInScope(this.#scope, body)) this.#countEvent(body, seq);
  }

  #countEvent(body: ShareMessage | Exclude<AuditEvent, SessionOpened>, seq: number): void {
    if (!("type" in body)) this.#refusal(body, seq);
    else if (body.type === "node-started") this.#node(body.node).starts++;
    else if (body.type === "misbehaviour") this.#blame(body, seq);
    else if (body.type === "node-cleared") this.#cleared(body, seq);
  }

  #keyEvent(body: KeyEvent, { message: { seq, hash }, hadNoEffect }: AuditedEvent): void {
    if (!isInScope(this.#scope, { key: body.key })) return;
    if (body.type === "proposed") this.keys.of(body.key, () => newKey(body));
    if (body.type === "relabelled" && body.label !== undefined && hadNoEffect !== true)
      Object.assign(this.keys.get(body.key) ?? {}, { label: body.label });
    if (isDealing(body)) this.#dealings.add(body, hash, hadNoEffect !== true);
    if (body.type !== "activated" && isStep(body, "activate") && hadNoEffect !== true) {
      const { threshold, parties } = this.#dealings.byHash(body.key, body.proposal) ?? {};
      if (parties !== undefined)
        Object.assign(this.keys.get(body.key) ?? {}, { threshold, parties });
    }
    const life = this.keys.get(body.key)?.life;
    const by = "node" in body ? body.node : body.client;
    const type = life === undefined ? body.type : lifeStepOf(body, life);
    const step = life?.get(type);
    if (step === undefined) life?.set(type, { by: new Set([by]), time: body.time, seq });
    else Object.assign(step, { by: step.by.add(by), time: body.time, seq });
  }

  #cleared({ node, operator, time, reason = "" }: NodeCleared, seq: number): void {
    if (this.clearings.length < maxClearings) {
      this.clearings.push({ node, operator, time, reason, seq });
    }
  }

  /** With keys in the scope, a session counts only when it uses one of them. */
  #opened(body: SessionOpened): void {
    const { client } = body;
    const application = body.application.replace(processId, "");
    const session = { client, application, isCounted: false };
    this.#sessions.of(`${client} ${body.session}`, () => session);
    const { key, keys } = this.#scope;
    if ((key ?? keys) === undefined && isInScope(this.#scope, body)) this.#application(session);
  }

  /** Counts a session once, and returns its application. */
  #application(session: Session): ApplicationStatistics | undefined {
    const { client, application, isCounted } = session;
    const [name, none] = [`${client} ${application}`, { sessions: 0, ...noSignings }];
    if (isCounted) return this.applications.get(name);
    session.isCounted = true;
    const record = this.applications.of(name, () => ({ client, application, ...none }));
    if (record !== undefined) record.sessions++;
    return record;
  }

  #blame({ node, client, verdict, code, text }: Misbehaviour, seq: number): void {
    const record = this.blames.of([node, client, verdict, code].join(" "), () => ({
      node,
      client,
      verdict,
      code,
      count: 0,
      first: seq,
      last: seq,
      text,
    }));
    if (record !== undefined) Object.assign(record, { count: record.count + 1, last: seq, text });
  }

  #refusal(body: ShareMessage, seq: number): void {
    const { kind, node, code = "", reason = "" } = body;
    if (kind !== "refusal") return;
    this.#node(node).refused++;
    countCode(this.refusals, node, code, seq, reason);
  }

  #signing(signing: Signing, verdict: SigningAssessment | undefined): void {
    const { request, attempts, closing } = signing;
    // An audit verifies the tests of keys in any scope.
    if (!isSigningInScope(this.#scope, signing)) return;
    for (const { body, answered } of attempts) this.#answers(body, answered);
    if (request.kind === "test") this.tests++;
    if (request.kind === "explain") this.explanations++;
    if (request.kind !== "sign") return;
    const key = this.keys.get(request.key);
    const session = this.#sessions.get(`${request.client} ${request.session}`);
    const application = session && this.#application(session);
    const use = this.#use(request, session?.application, timeNear(request, closing?.body.time));
    const tallies: SigningCounts[] = [this, key, application, use].flatMap((one) => one ?? []);
    const add = (what: keyof SigningCounts, by = 1): void => {
      for (const tally of tallies) tally[what] += by;
    };
    const isDecryption = request.encoding === "decrypt";
    add("requests");
    this.attempts.set(attempts.length, (this.attempts.get(attempts.length) ?? 0) + 1);
    if (closing === undefined) this.open++;
    else if (closing.body.type === "failure") {
      add("failed");
      const { code, reason } = closing.body;
      countCode(this.failures, request.client, code, closing.seq, reason);
    } else if (!isDecryption) this.latency.add(closing.body.elapsedMs);
    const made = verdict?.valid ?? 0;
    add(isDecryption ? "decryptions" : "signatures", made);
    if (isDecryption) return;
    const hour = this.#hour(Date.parse(closing?.body.time ?? request.expires));
    if (hour !== undefined) hour.signatures += made;
    const quorum = closing?.body.type === "result" ? closing.body.quorum : [];
    for (const party of quorum)
      this.#node(this.#partiesOf(request)[party - 1] ?? "").combined += made;
  }

  #use(
    { key, client }: SignRequest,
    application: string | undefined,
    time: string,
  ): UseStatistics | undefined {
    const use = this.uses.of(JSON.stringify([key, client, application]), () => ({
      key,
      client,
      application,
      first: time,
      last: time,
      ...noSignings,
    }));
    if (use !== undefined && time < use.first) use.first = time;
    if (use !== undefined && time > use.last) use.last = time;
    return use;
  }

  #partiesOf(request: SignRequest): readonly string[] {
    return this.#dealings.find(request)?.parties ?? [];
  }

  #answers(request: SignRequest, answered: ReadonlyMap<string, number>): void {
    const names = this.#partiesOf(request);
    for (const name of request.parties.flatMap((party) => names[party - 1] ?? [])) {
      const node = this.#node(name);
      node.asked++;
      if (answered.has(name)) node.answered++;
    }
  }

  /** Node names are verified member names, so their number is bounded. */
  #node(node: string): NodeStatistics {
    const make = (): NodeStatistics => {
      return { node, asked: 0, answered: 0, refused: 0, combined: 0, starts: 0 };
    };
    return this.nodes.of(node, make) ?? make();
  }

  #hour(ms: number): HourStatistics | undefined {
    if (Number.isNaN(ms)) return undefined;
    const startMs = Math.floor(ms / hourMs) * hourMs;
    return this.hours.of(String(startMs), () => {
      return { startMs, signatures: 0, bytes: byStream(() => 0) };
    });
  }
}

const noSignings: SigningCounts = { requests: 0, signatures: 0, decryptions: 0, failed: 0 };

/** A key that the nodes generated is activated, abandoned and erased by events with other names. */
function lifeStepOf({ type }: KeyEvent, life: KeyStatistics["life"]): KeyEvent["type"] {
  if (type === "joint-erased" && (life.has("destroyed") || life.has("abandoned"))) return "erased";
  if (life.has("activated")) return type;
  if (type === "joint-ended" || type === "joint-refused") return "abandoned";
  return type === "joint-activated" ? "activated" : type;
}

function newKey(proposal: Proposal): KeyStatistics {
  const { key, client, token, label, algorithm, threshold, parties, modulus = "" } = proposal;
  const bits = 8 * Buffer.from(modulus, "base64url").length;
  const life = new Map();
  return { key, client, token, label, algorithm, threshold, parties, bits, life, ...noSignings };
}

function countCode(
  tally: Tally<CodeStatistics>,
  by: string,
  code: string,
  seq: number,
  text: string,
): void {
  const record = tally.of(`${by} ${code}`, () => ({ by, code, count: 0, seq, text }));
  if (record !== undefined) Object.assign(record, { count: record.count + 1, seq, text });
}
