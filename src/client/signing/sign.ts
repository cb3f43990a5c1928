/** @module Has the nodes sign, and records the outcome. `signRequest` is the client's part of a signature, from top to bottom. */
import { codeOf, describeError, HsmError, reasonOf } from "../../base/errors.js";
import type { SigningResult } from "../../streams/wire/audit-events.js";
import { cutReason } from "../../streams/wire/fields.js";
import { mapParts, type NonEmpty } from "../../streams/wire/parts.js";
import { toBase64url } from "../../base/util/encoding.js";
import { inquire, type Incident } from "../blame/inquiry.js";
import type { Bus } from "../bus.js";
import { chooseParties } from "./attempt-strategies.js";
import type { SessionEventFields } from "./session-chain.js";
import { quorumError } from "./shortfall.js";
import { SigningRun, type RunContext } from "./signing-run.js";
import type { Outcome, Work } from "./work.js";
import { track } from "../deadline.js";

/** The session that signs. */
export interface SignContext extends RunContext {
  /** The runs and inquiries in progress, which the session awaits before it closes. */
  readonly running: Set<Promise<unknown>>;
}

/**
 * Has batches for different keys of the same nodes signed in one request. Returns an outcome for each batch.
 * @throws HsmError if no request can be sent
 */
export function signRequest(
  context: SignContext,
  works: NonEmpty<Work>,
): NonEmpty<Promise<Outcome>> {
  const { bus, auditTrail, signal, running } = context;
  if (signal.aborted) throw new HsmError("ERR_ABORTED", "the session was closed");
  const runs = mapParts(works, (work) => new SigningRun(work, context));

  // 1. Choose the k nodes that should be fastest.
  const [{ attempts }] = runs;
  const parties = chooseParties(attempts, []);
  if (parties.length === 0) throw quorumError(attempts.shortfall);

  // 2. Number and sign the request, and publish it on THSM_REQ. Each of these nodes answers it with `signPart`.
  const parts = mapParts(runs, (run) => run.draftRequest(parties));
  const published = auditTrail.request(parts, Math.max(...works.map((work) => work.deadlineMs)));

  const outcomes = mapParts(runs, async (run): Promise<Outcome> => {
    const { work } = run.attempts;
    try {
      // 3. Combine k answers, and verify the signatures. If a node is late, refuses or cheats, the run asks others.
      const outcome = await run.combine(published);
      bus.calls.nodes.observe(outcome.elapsedMs);

      // 4. Check in the background that the nodes also store the answers that were used.
      const subjects = outcome.used.map(({ answer }) => answer.message.subject);
      for (const { answer, attempt } of outcome.used)
        bus.storedCheck.watch(answer, attempt.message, attempt.slot, subjects);

      // 5. Write the result to the outbox, before any signature is returned.
      const result: SessionEventFields<SigningResult> = {
        type: "result",
        rid: outcome.rid,
        key: work.record.keyId,
        epoch: work.record.dealing.epoch,
        quorum: outcome.quorum,
        signatures: outcome.signatures.map(toBase64url),
        elapsedMs: outcome.elapsedMs,
      };
      const addBlame = (): SessionEventFields => {
        const rids = run.requests.map(({ fields }) => fields.rid);
        return { ...result, ...bus.book.namedOver(rids) };
      };
      const { incident } = run;
      if (incident === undefined) {
        run.releaseSlots();
        await bus.calls.record.during(auditTrail.append(addBlame()));
      } else {
        // A share was invalid. The complete result names its sender, but the caller does not wait for that.
        const saved = auditTrail.savePreliminary(result);
        startInquiry(context, run, incident, () =>
          auditTrail.appendInBackground(addBlame(), result),
        );
        await saved;
      }
      return outcome;
    } catch (error) {
      // 6. Record a failure. If the key has a new dealing, the old shares may be erased, so start again with that.
      recordFailure(context, run, error);
      const renewed = await renewWork(bus, work, error);
      if (renewed === undefined || signal.aborted || Date.now() >= work.deadlineMs) throw error;
      return await signRequest(context, [renewed])[0];
    }
  });
  for (const outcome of outcomes) track(running, outcome);
  return outcomes;
}

function recordFailure(context: SignContext, run: SigningRun, error: unknown): void {
  const { auditTrail, running } = context;
  const failure: SessionEventFields = {
    type: "failure",
    rid: run.attempts.rid,
    key: run.attempts.work.record.keyId,
    code: error instanceof HsmError ? error.code : "ERR_INTERNAL",
    reason: cutReason(reasonOf(error)),
  };
  // Record the failure only if the request is, or may be, on its stream.
  const recorded = run.requests[0]?.isTaken.then(
    (isTaken) => isTaken && auditTrail.appendInBackground(failure),
  );
  if (recorded !== undefined) track(running, recorded);
  const { incident } = run;
  if (incident === undefined) run.releaseSlots();
  else startInquiry(context, run, incident);
}

/** Finds the sender of an invalid share in the background, and then calls `onDone`. */
function startInquiry(
  { bus, session, signal, running }: SignContext,
  run: SigningRun,
  incident: Incident,
  onDone?: () => void,
): void {
  const logFailure = (error: unknown): void =>
    bus.log.error(
      { event: "inquiry-failed", session, error: describeError(error) },
      "cannot determine which node sent an invalid share",
    );
  const end = (): void => {
    onDone?.();
    run.releaseSlots();
  };
  const inquiry = inquire(incident, { ...bus, signal, publish: run.publish });
  track(running, inquiry.catch(logFailure).then(end));
}

/** Returns the work for the key's new dealing, if the key was redealt or refreshed meanwhile. */
async function renewWork({ keys }: Bus, work: Work, error: unknown): Promise<Work | undefined> {
  // A test signature is about one dealing.
  if (work.kind !== "sign") return undefined;
  if (codeOf(error) === "ERR_KEY_NOT_ACTIVE") await keys.catchUp().catch(() => undefined);
  const record = keys.record(work.record.keyId);
  if (record?.state !== "active" || record.dealing.hash === work.record.dealing.hash)
    return undefined;
  return { ...work, record, key: keys.key(record) };
}
