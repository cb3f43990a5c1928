/** @module Delivers the approvals and vetoes in a statement directory, and waits for the nodes. */
import type { HsmClient, StatementOptions, StatementProgress } from "../../client/index.js";
import { HsmError } from "../../base/errors.js";
import { printWarning } from "../../base/process/terminal.js";
import {
  readDirectory,
  requireNoDoubts,
  type SignedStatement,
  type StatementDirectory,
} from "./directory.js";

/** The approvals of one statement, or one veto. */
interface Delivery {
  readonly signed: SignedStatement;
  readonly send: (options: StatementOptions) => Promise<StatementProgress>;
}

export interface Observer {
  onWait(signed: SignedStatement, progress: StatementProgress): void;
  /** Without an error, the statement's result has the failure. */
  onFailure(error?: HsmError): void;
}

/** The caller must pass the `doubts` to `requireNoDoubts` after the delivery. @throws HsmError `ERR_INVALID_ARGUMENT` */
export async function readDeliverable(
  dir: string,
  isOnlyVetoes: boolean,
): Promise<StatementDirectory> {
  const { statements: all, doubts } = await readDirectory(dir, printWarning);
  // A doubtful file holds back the approvals, but must not delay a valid veto.
  const statements =
    isOnlyVetoes || doubts.length > 0 ? all.filter(({ vetoes }) => vetoes.length > 0) : all;
  if (statements.length > 0) return { statements, doubts };
  requireNoDoubts(doubts);
  throw new HsmError(
    "ERR_INVALID_ARGUMENT",
    all.length === 0
      ? `${dir} has no file statement-ID.txt: specify the directory that the approvers have signed`
      : `nothing was delivered, because ${dir} has no veto: copy the approver's .sig file into it`,
  );
}

/** Vetoes come first, because they are urgent. */
function deliveriesOf(client: HsmClient, statements: readonly SignedStatement[]): Delivery[] {
  return statements
    .toSorted((one, other) => other.vetoes.length - one.vetoes.length)
    .flatMap((signed): Delivery[] =>
      signed.vetoes.length === 0
        ? [
            {
              signed,
              send: (options) => client.submitStatement(signed, { ...options, reportsSkr: true }),
            },
          ]
        : signed.vetoes.map((veto) => ({
            signed,
            send: (options) => client.vetoStatement({ text: signed.text, veto }, options),
          })),
    );
}

/** Delivers everything before it waits, so that neither a failure nor a wait holds back another statement. */
export async function deliverAll(
  client: HsmClient,
  statements: readonly SignedStatement[],
  { waitMs = 0, ...run }: StatementOptions,
  observer: Observer,
): Promise<Map<SignedStatement, StatementProgress>> {
  const results = new Map<SignedStatement, StatementProgress>();
  const attempt = async ({ signed, send }: Delivery, limitMs: number): Promise<boolean> => {
    const onProgress = (progress: StatementProgress): void => {
      const isBusy = limitMs === 0 ? progress.awaits === "refresh" : progress.awaits !== undefined;
      if (isBusy) observer.onWait(signed, progress);
    };
    try {
      const result = await send({ ...run, waitMs: limitMs, onProgress });
      results.set(signed, result);
      if (result.failure === undefined) return true;
      observer.onFailure();
    } catch (error) {
      if (!(error instanceof HsmError)) throw error;
      if (error.code === "ERR_ABORTED") {
        throw new HsmError(
          "ERR_ABORTED",
          "interrupted. Whatever was delivered stays valid: repeat this command to finish",
          { cause: error },
        );
      }
      observer.onFailure(error);
    }
    return false;
  };
  const delivered = new Map<SignedStatement, Delivery>();
  for (const one of deliveriesOf(client, statements))
    if (await attempt(one, 0)) delivered.set(one.signed, one);
  for (const [signed, one] of waitMs === 0 ? [] : delivered) {
    if (results.get(signed)?.awaits === undefined) continue;
    results.delete(signed);
    await attempt(one, waitMs);
  }
  return results;
}
