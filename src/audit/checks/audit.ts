/**
 * @module The state of one audit, which passes each entry to all checks. Cryptography runs elsewhere, and its
 * results return in the original order, so that the same log always gives the same report.
 */
import { HsmError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { Blames } from "./blames.js";
import type { AuditOptions } from "./audit-options.js";
import type {
  AuditedEvent,
  AuditItem,
  AuditSummary,
  ChainHead,
  VerifyProgress,
} from "./audit-items.js";
import { TokenObjects } from "../../streams/wire/token-objects.js";
import { admit, type Admitted, type Opened } from "./admit.js";
import { Chains } from "./chains.js";
import { CheckpointCheck } from "../checkpoints/checkpoints.js";
import { RequestTree } from "../../streams/checkpoint/request-tree.js";
import { hidesGaps, relianceOf } from "./earlier.js";
import { lackAt, type Reporter, type FindingCode, type FindingFacts } from "./findings.js";
import { Gaps } from "./gaps.js";
import { hadNoEffect } from "./key-effect.js";
import { KeyHistory } from "./key-history.js";
import { Positions, type Mark } from "../history/positions.js";
import type { SigningAssessment } from "../../keys/evidence/recombine.js";
import type { SigningJob } from "../../keys/evidence/signing-job.js";
import { isSigningInScope } from "./scope.js";
import { SequenceCheck } from "./sequence.js";
import { describePurge } from "./purge-text.js";
import { Trimming } from "./trimming.js";
import { Sessions } from "./sessions.js";
import type { Signing } from "./signing-record.js";
import { Signings } from "./signings.js";
import {
  totalEntries,
  type Damage,
  type HistoryBounds,
  type HistorySource,
  type SavedCheckpoint,
} from "../history/sources.js";
import { byStream } from "../history/sources.js";
import { AuditOutput, type Beginning } from "./audit-output.js";
import { isSigned, jobOf, reportSigning } from "./signing-findings.js";
import { keptStreams, type KeptStream } from "../../streams/wire/subjects.js";
import { defined } from "../../base/util/lists.js";
import { checkRosterEvent } from "./roster-history.js";

const defaultHeldInputs = 4000;
const defaultOpenInputs = 20_000;

/** Takes entries in order, and produces findings as it goes. */
export class Audit {
  readonly gaps: Gaps;
  readonly #cluster: Cluster;
  readonly #bounds: HistoryBounds;
  readonly #options: AuditOptions;
  readonly #source: HistorySource;
  readonly #started = performance.now();
  readonly #sequences: Readonly<Record<KeptStream, SequenceCheck>>;
  readonly #messages: Record<KeptStream, number> = byStream(() => 0);
  readonly #chains: Chains;
  #chainHeads: readonly ChainHead[] = [];
  readonly #keys: KeyHistory;
  readonly #objects: TokenObjects;
  readonly #sessions: Sessions;
  readonly #signings: Signings;
  readonly #blames: Blames;
  readonly #trimming: Trimming;
  readonly #checkpoints: CheckpointCheck;
  /** Test signatures that verify: request id → key. */
  readonly #tested = new Map<string, string>();
  readonly #output: AuditOutput;
  readonly #report: Reporter;
  #settled: Signing[] = [];
  #requests = 0;
  #results = 0;
  #valid = 0;
  #decryptions = 0;
  #recombined = 0;
  #repeats = 0;
  #notVerified = 0;
  #selected = 0;
  #verifiedBefore = 0;
  readonly #positions: Positions | undefined;
  readonly #again: Record<KeptStream, number[]> = byStream(() => []);

  /** Call this right after reading `bounds` from the source. */
  constructor(cluster: Cluster, bounds: HistoryBounds, options: AuditOptions, from: HistorySource) {
    this.#cluster = cluster;
    this.#bounds = bounds;
    this.#options = options;
    this.gaps = new Gaps(from, bounds);
    const report: Reporter = (facts, lack) => this.#output.report(facts, lack);
    this.#report = report;
    this.#source = from;
    this.#trimming = new Trimming(cluster, report, from.audited);
    this.#output = new AuditOutput(from, bounds, options.scope, this.#trimming, this.gaps, () =>
      this.#beginning(),
    );
    const isMarked = options.bookmark !== undefined || options.onMark !== undefined;
    this.#positions = isMarked ? new Positions(options.bookmark, report) : undefined;
    this.#sequences = byStream(
      (stream) =>
        new SequenceCheck(
          stream,
          bounds[stream],
          report,
          this.#trimming,
          this.gaps,
          this.#audited(stream) + 1,
        ),
    );
    this.#keys = new KeyHistory(cluster, report);
    this.#objects = new TokenObjects(this.#keys);
    this.#chains = new Chains(report);
    this.#sessions = new Sessions(
      report,
      from.earlier?.bounds,
      hidesGaps(from, bounds.THSM_AUDIT, "THSM_AUDIT"),
    );
    this.#blames = new Blames(cluster, report);
    this.#checkpoints = new CheckpointCheck(cluster, this.#keys, options.checkpoints ?? [], report);
    if (from.earlier !== undefined) {
      const { skipped, size, subtrees } = from.earlier.tree;
      const hashes = subtrees.map((one) => Buffer.from(one, "hex"));
      this.#checkpoints.startAt(new RequestTree(skipped, { size, subtrees: hashes }));
    }
    this.#signings = new Signings({
      keys: this.#keys,
      report,
      heldInputs: options.heldInputs ?? defaultHeldInputs,
      openInputs: options.openInputs ?? defaultOpenInputs,
      kept: options.scope?.requests,
      onSettled: (signing) => this.#settled.push(signing),
      onUnstored: (failure) => this.#sessions.unstored(failure),
    });
  }

  /** The last entry whose place in the stream is left to an earlier audit, or 0. */
  #audited(stream: KeptStream): number {
    return this.#source.earlier?.bounds[stream].settled ?? 0;
  }

  /** Call this before the first entry, with the checkpoints of an archive. */
  expectCheckpoints(saved: readonly SavedCheckpoint[]): void {
    for (const one of saved) this.#checkpoints.addArchived(one);
  }

  get progress(): VerifyProgress {
    const done = keptStreams.reduce((sum, stream) => sum + this.#messages[stream], 0);
    return { done, total: totalEntries(this.#bounds) };
  }

  /** The items produced since the last call. */
  takeItems(): readonly AuditItem[] {
    return this.#output.takeItems();
  }

  /** The signings that became final since the last call. The caller must pass each to `conclude`. */
  takeSettled(): readonly Signing[] {
    const settled = this.#settled;
    if (settled.length > 0) this.#settled = [];
    return settled;
  }

  /** Whether an earlier audit verified the entry's signature. Call it once per entry, in order. */
  takeKnown({ stream, entry }: Opened): boolean {
    return this.#positions?.takeKnown(stream, entry.seq) === true;
  }

  see(opened: Opened, hasTrueClaim: boolean): void {
    const { stream, entry } = opened;
    this.#messages[stream]++;
    const isNew = entry.seq > this.#audited(stream);
    if (isNew) this.#sequences[stream].see(entry.seq);
    this.#positions?.see(stream, entry);
    if (!hasTrueClaim) this.#again[stream].push(entry.seq);
    if (stream === "THSM_REQ" && isNew) {
      if (this.#messages[stream] === 1 && this.#sequences[stream].beginning === "trimmed") {
        this.#checkpoints.startAt(this.#trimming.treeCovering(entry.seq - 1));
      }
      this.#checkpoints.entry(entry.seq, "message" in entry ? entry.message.hash : undefined);
    }
    const parts = admit(opened, hasTrueClaim, this.#report);
    if (parts === undefined) return;
    const [first] = parts;
    this.#output.see(stream, first);
    const { link, message } = first;
    const requests = parts.filter((part) => part.kind === "request");
    const isRepeat =
      link === undefined
        ? requests.length > 0 && this.#signings.takeCopy(message.seq, requests)
        : this.#chains.add(
            link,
            message,
            stream !== "THSM_KEY" &&
              entry.seq >
                (this.#source.earlier ? this.#audited(stream) : this.#trimming.archived(stream)),
          ) === "repeat";
    if (isRepeat) this.#repeats++;
    else {
      const terms = requests.map(
        ({ body }) => this.#keys.get(body.key, body.epoch)?.record.proposal,
      );
      if (first.kind === "request") this.#sessions.request(first, defined(terms));
      for (const part of parts) this.#take(stream, part);
    }
    if (first.kind === "request") this.#signings.reached(message.seq);
  }

  #take(stream: KeptStream, admitted: Admitted): void {
    const { message } = admitted;
    if (this.#options.events !== true) {
      this.#apply(admitted);
      return;
    }
    // An event is queued before its findings, and so before its effect is known.
    const event: AuditedEvent = { stream, message, body: admitted.body };
    this.#output.add({ type: "event", event });
    this.#apply(admitted);
    if (admitted.kind !== "key") return;
    const after = this.#keys.record(admitted.body.key);
    if (hadNoEffect(admitted.body, message.hash, after)) event.hadNoEffect = true;
  }

  /** The job that verifies a signing. Undefined if it is out of scope, already verified, or has no usable key. */
  jobOf(signing: Signing): SigningJob | undefined {
    const { request } = signing;
    const key = this.#keys.get(request.key, request.epoch, request.dealing);
    const isAsked = request.kind === "test" || isSigningInScope(this.#options.scope, signing);
    const isOfLaterScheme = key !== undefined && key.key === undefined;
    if (!isAsked || isOfLaterScheme) {
      this.#notVerified += request.inputs.length;
      return undefined;
    }
    const recombine = this.#options.recombine ?? true;
    if (this.#isJudged(signing, recombine)) {
      this.#verifiedBefore += request.inputs.length;
      return undefined;
    }
    return jobOf(signing, key, recombine);
  }

  /** Whether an earlier audit verified all messages of the signing and found nothing wrong. */
  #isJudged({ request, attempts, answers, closing }: Signing, recombine: boolean): boolean {
    // Always verify tests, because activations depend on them, and open requests, whose outcome only shares
    // show.
    if (closing === undefined || request.kind === "test") return false;
    const { bookmark } = this.#options;
    const usesSlot = attempts.some(({ seat, body }) => seat !== body.rid);
    if (usesSlot && bookmark?.knowsSeats !== true) return false;
    if (attempts[0]?.whole !== undefined && bookmark?.knowsParts !== true) return false;
    const entries = {
      THSM_REQ: attempts.map(({ seq }) => seq),
      THSM_SHARE: answers.map(({ seq }) => seq),
      THSM_AUDIT: [closing.seq],
    };
    return this.#positions?.areJudged(entries, recombine) === true;
  }

  /** Records the verdict on a signing. `verdict` is undefined if there was no job. */
  conclude(signing: Signing, verdict: SigningAssessment | undefined): void {
    const { request } = signing;
    if (signing.closing?.body.type === "result") this.#results++;
    const key = this.#keys.get(request.key, request.epoch, request.dealing);
    const isSelected = isSigningInScope(this.#options.scope, signing);
    if (isSelected) this.#selected++;
    const isAsked = verdict !== undefined || isSelected;
    const before = this.#output.reports;
    const context = { cluster: this.#cluster, blames: this.#blames, report: this.#report };
    if (isAsked) reportSigning(signing, key, verdict, context);
    // A signing without a closing event is verified again anyway.
    const isToRemember = this.#output.reports > before && signing.closing !== undefined;
    if (isToRemember) this.#again.THSM_REQ.push(signing.seq);
    if (this.#options.signings === true && isAsked) {
      this.#output.add({ type: "signing", signing, verdict });
    }
    if (verdict === undefined) return;
    this.#valid += verdict.valid;
    if (request.encoding === "decrypt") this.#decryptions += verdict.valid;
    this.#recombined += verdict.recombined;
    if (request.kind === "test" && isSigned(signing, verdict)) {
      this.#tested.set(request.rid, request.key);
    }
  }

  /** Call this after the last entry. It finalises all signings that are still in memory. */
  finish(): void {
    for (const stream of keptStreams) this.#sequences[stream].finish();
    this.gaps.finish(this.#trimming, this.#report);
    this.#positions?.finish((stream) => this.#sequences[stream].beginning);
    this.#signings.finish();
  }

  /**
   * Call this after the last verdict. It runs the checks that need the whole log.
   * @throws HsmError `ERR_INVALID_ARGUMENT` if the log lacks the scope's key or session, which must not pass
   * as clean
   */
  close(damage: readonly Damage[]): void {
    for (const one of damage) {
      this.#report({ code: "AUDIT_EXPORT_DAMAGED", seq: [], ...one });
    }
    const { earlier } = this.#source;
    this.#trimming.finish();
    this.#checkpoints.finish(
      this.#bounds.THSM_REQ.last,
      this.gaps.of("THSM_REQ").length > 0,
      this.#messages.THSM_AUDIT >= this.#bounds.THSM_AUDIT.last,
    );
    this.#sessions.finish((nodes) => this.#checkpoints.attestedMs(nodes));
    this.#chainHeads = this.#chains.finish(
      earlier !== undefined || this.#beginning() === "trimmed",
      earlier?.chainHeads,
    );
    for (const { message, body } of this.#keys.activations()) {
      const isOfLaterScheme = this.#keys.get(body.key)?.key === undefined;
      if (isOfLaterScheme || this.#tested.get(body.rid) === body.key) continue;
      const facts = {
        code: "AUDIT_KEY_UNTESTED",
        stream: "THSM_KEY",
        seq: [message.seq],
        client: body.client,
        key: body.key,
        rid: body.rid,
        text: `client ${body.client} activated key ${body.key} at ${body.time}, but the shares for its test request ${body.rid} do not combine to a valid signature`,
      } as const;
      this.#report(facts, lackAt(message.time, "THSM_REQ", "THSM_SHARE"));
    }
    this.#output.finish();
    const { key, session } = this.#options.scope ?? {};
    if (key !== undefined && this.#keys.get(key) === undefined) {
      const text = `the audit log has no key ${key}: specify the key id that thsm key list shows`;
      throw new HsmError("ERR_INVALID_ARGUMENT", text);
    }
    if (session !== undefined && !this.#sessions.has(session)) {
      throw new HsmError("ERR_INVALID_ARGUMENT", `the audit log has no session ${session}`);
    }
  }

  /** The mark for the next audit. Undefined if none was requested, or if the next audit may read entries that this one lacked. */
  mark(): Mark | undefined {
    const read = this.#positions?.mark();
    if (read === undefined || this.gaps.isOvertaken(this.#trimming)) return undefined;
    return {
      time: new Date().toISOString(),
      recombined: this.#options.recombine ?? true,
      knowsSeats: true,
      knowsParts: true,
      ...read,
      again: this.#again,
    };
  }

  summary(): AuditSummary {
    return {
      streams: byStream((stream) => {
        const { first, last } = this.#bounds[stream];
        return { messages: this.#messages[stream], first, last };
      }),
      keys: this.#keys.size,
      sessions: this.#sessions.size,
      requests: this.#requests,
      results: this.#results,
      signaturesValid: this.#valid,
      ...(this.#decryptions > 0 && { decryptionsValid: this.#decryptions }),
      signaturesRecombined: this.#recombined,
      repeats: this.#repeats,
      notVerified: this.#notVerified,
      ...(Object.keys(this.#options.scope ?? {}).length > 0 && { selected: this.#selected }),
      verifiedBefore: this.#verifiedBefore,
      chainHeads: this.#chainHeads,
      ...relianceOf(this.#source),
      ...this.#output.summary(),
      durationMs: Math.round(performance.now() - this.#started),
    };
  }

  #beginning(): Beginning {
    const all = keptStreams.map((stream) => this.#sequences[stream].beginning);
    if (all.includes("missing")) return "missing";
    if (all.includes("let-go")) return "let-go";
    // Streams are trimmed to different times, so the first entry of one may come long after those of the others.
    const isTrimmed = (stream: KeptStream): boolean => {
      const { first } = this.#bounds[stream];
      return (
        this.#messages[stream] === 0 && first > 1 && first - 1 <= this.#trimming.archived(stream)
      );
    };
    return all.includes("trimmed") || keptStreams.some(isTrimmed) ? "trimmed" : "there";
  }

  #apply(admitted: Admitted): void {
    switch (admitted.kind) {
      case "request":
        this.#requests++;
        this.#signings.request(admitted);
        return;
      case "share":
        this.#signings.share(admitted);
        return;
      case "key":
        if (this.#keys.add(admitted) === "repeat") this.#repeats++;
        return;
      case "cluster":
        checkRosterEvent(this.#cluster, this.#keys.rosters, admitted, this.#report);
        this.#trimming.see(admitted, this.#keys.rosters.inForce);
        return;
      case "object":
        this.#applyObject(admitted);
        return;
      case "audit":
        this.#applyAudit(admitted);
        return;
      case "unknown":
        return;
    }
  }

  #applyObject({ message, body }: Extract<Admitted, { kind: "object" }>): void {
    try {
      this.#objects.take(body);
    } catch (error) {
      if (!(error instanceof HsmError)) throw error;
      this.#report({
        code: "AUDIT_KEY_EVENT_ILLEGAL",
        stream: "THSM_KEY",
        seq: [message.seq],
        client: body.client,
        text: `client ${body.client} recorded an invalid event at ${body.time}: ${error.message}`,
      });
    }
  }

  #applyAudit({ message, body }: Extract<Admitted, { kind: "audit" }>): void {
    const report = (code: FindingCode, text: string, who?: Pick<FindingFacts, "node">): void =>
      this.#report({ code, stream: "THSM_AUDIT", seq: [message.seq], ...who, text });
    switch (body.type) {
      case "session-opened":
      case "session-closed":
        this.#sessions.event({ message, body });
        return;
      case "result":
      case "failure":
        this.#signings.closing({ message, body });
        return;
      case "checkpoint":
      case "checkpoint-tree":
        this.#checkpoints.event({ message, body });
        return;
      case "inconsistent":
        report(
          "AUDIT_NODE_INCONSISTENT",
          `node ${body.node} stopped signing checkpoints at ${body.time}: ${body.reason}`,
          { node: body.node },
        );
        return;
      case "node-recovered":
        report(
          "AUDIT_NODE_RECOVERED",
          `node ${body.node} recovered at ${body.time}: ${body.reason}`,
          { node: body.node },
        );
        return;
      case "rotated":
        for (const stream of keptStreams) this.#sequences[stream].rotated(body);
        report(
          "AUDIT_ROTATED",
          `operator ${body.operator} purged exported entries at ${body.time}: ${describePurge(body)}; the export's manifest.json has SHA-256 ${body.manifest}`,
        );
        return;
      case "node-started":
      case "ignored":
        // Only their chain links need checking.
        return;
      case "misbehaviour":
      case "node-cleared":
        if (this.#blames.add({ message, body }) === "repeat") this.#repeats++;
        return;
    }
  }
}
