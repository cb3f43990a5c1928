/** @module Restores active keys. This is a redeal that the custodians approve, from their parts of a backup. */
import type { OpenedBackup } from "../../keys/custodians/saved-keys.js";
import { requestText } from "../../keys/custodians/restore-request.js";
import { describeError } from "../../base/errors.js";
import type { RedealResult, RestoreOptions } from "../api.js";
import { activeRecord, type ChangeContext } from "../changes/driver.js";
import { awaitReceipts } from "../changes/receipts.js";
import { publishDecision } from "../keys/decisions.js";
import { planSharing, type RedealPlan } from "../redeal/plan.js";
import { RedealRun, type KeySource, type OpenRedeal, type SignedRedeal } from "../redeal/run.js";
import { Exchange, exchangePollMs, type ExchangeOptions } from "./exchange.js";
import type { RehearsalCheck } from "./rehearsed-keys.js";
import { rehearsedReason } from "../../keys/exposure.js";

interface RestorePlan extends RedealPlan {
  readonly backup: OpenedBackup;
}

/** Generous, because after a timeout the custodians would have to answer again. */
const enrollmentMs = 60_000;
const overtaken = "it got new shares while the custodians answered: repeat the command";
const unrecorded =
  "the backup opens the key, but THSM_KEY does not record that: repeat the command";

/** Only a rehearsal has a `recheck`. @throws HsmError as `HsmClient.restoreKeys` */
export async function restoreActive(
  context: ChangeContext,
  keys: readonly { readonly keyId: string; readonly backup: OpenedBackup }[],
  options: RestoreOptions,
  signal: AbortSignal,
  recheck?: RehearsalCheck,
): Promise<RedealResult[]> {
  const { bus, cluster } = context;
  const { lost = [], threshold } = options;
  const remaining = cluster.partyNames.filter((node) => !lost.includes(node));
  const { nodes = remaining } = options;
  const plans = keys.map(({ keyId, backup }): RestorePlan => {
    const record = activeRecord(bus, keyId);
    const { custodians: approvers, opening: needed } = backup.file;
    const sharing = planSharing(cluster, record, record, { nodes, threshold }, lost);
    return Object.assign(sharing, {
      approvers,
      needed,
      backup,
      restores: backup.hash,
    });
  });
  const run = new RedealRun<RestorePlan>(context, options, signal);
  if (recheck !== undefined) {
    const results = await run.execute(plans, () => new Rehearsal(run, options, recheck));
    return results.map((one) => Object.assign(one, { isRehearsed: true } as const));
  }
  const results = await run.execute(plans, () => new Restore(run, options));
  return await awaitReceipts(bus, results, signal);
}

/** Asks the custodians for their parts, and records their approvals. */
class Custodians {
  readonly pollMs = exchangePollMs;
  protected readonly run: RedealRun<RestorePlan>;
  protected readonly exchange: Exchange;

  constructor(
    run: RedealRun<RestorePlan>,
    options: Omit<ExchangeOptions, "onAnswer"> & RestoreOptions,
  ) {
    this.run = run;
    this.exchange = new Exchange(
      {
        ...options,
        onAnswer: ({ key: keyId, hash }, progress) =>
          options.onProgress?.({ keyId, hash, step: "vouched", ...progress }),
      },
      run.relays,
    );
  }

  async ask(requests: readonly SignedRedeal<RestorePlan>[]): Promise<void> {
    const asked = requests.map(({ record, message, backup }) => ({
      key: record.keyId,
      hash: message.hash,
      message,
      backup,
    }));
    const text = requestText(asked.map((one) => ({ ...one, backup: one.backup.bytes })));
    await this.exchange.ask("restore", asked, text);
  }

  async collect(): Promise<void> {
    const { context, open, signal } = this.run;
    await this.exchange.collect(
      signal,
      [...open.keys()],
      async ({ request, custodian, signature }) => {
        const { driver } = open.get(request.hash) ?? {};
        if (driver === undefined) return false;
        const approval = { type: "redeal-vouched", custodian, signature } as const;
        await publishDecision(context.bus, driver, approval);
        return true;
      },
    );
  }

  isAnswered({ message, needed }: SignedRedeal): boolean {
    return this.exchange.isAnswered(message.hash, needed);
  }

  reasonNotReady({ driver, needed }: OpenRedeal): string | undefined {
    if (this.exchange.isComplete(driver.hash)) return undefined;
    const count = this.exchange.answersTo(driver.hash);
    return count < needed
      ? `${count} of ${needed} custodians answered in time`
      : "the custodians' answers open too few envelopes";
  }

  close(): Promise<void> {
    return this.exchange.close();
  }
}

class Restore extends Custodians implements KeySource<RestorePlan> {
  override async ask(requests: readonly SignedRedeal<RestorePlan>[]): Promise<void> {
    await this.run.requireAcknowledgements();
    await super.ask(requests);
  }

  override reasonNotReady(redeal: OpenRedeal): string | undefined {
    return (
      super.reasonNotReady(redeal) ?? this.exchange.missingNodes(this.run.context.bus, redeal.nodes)
    );
  }

  complete(redeal: OpenRedeal<RestorePlan>): Promise<string | undefined> {
    return this.run.deal(redeal, this.run.relays.of(redeal.driver.keyId), enrollmentMs);
  }
}

/** Tests only the backup: it reconstructs and deals the key, but needs no node and distributes no share. */
class Rehearsal extends Custodians implements KeySource<RestorePlan> {
  readonly #recheck: RehearsalCheck;

  constructor(run: RedealRun<RestorePlan>, options: RestoreOptions, recheck: RehearsalCheck) {
    // No part is verified until there are enough, so the first custodian's answer would otherwise show no effect.
    const onArrival = (name: string): void => options.onRemark?.(`${name} has answered`);
    super(run, { ...options, onArrival });
    this.#recheck = recheck;
  }

  /** The custodians have signed a request that names the key's dealing, and THSM_KEY records no answer to an outdated one. */
  async whyObsolete({ record, backup }: SignedRedeal<RestorePlan>): Promise<string | undefined> {
    const { keys } = this.run.context.bus;
    await keys.catchUp();
    const refusal = await this.#recheck(backup, keys.record(record.keyId));
    // That check may have asked for the signers' reports.
    const { state, dealing } = keys.record(record.keyId) ?? {};
    if (state !== "active") return `the key is ${state}`;
    return refusal ?? (dealing?.hash === record.dealing.hash ? undefined : overtaken);
  }

  async complete({ driver, nodes, threshold }: OpenRedeal): Promise<string | undefined> {
    const { signal, relays } = this.run;
    let fault: string | undefined;
    try {
      await relays.of(driver.keyId).redeal(driver.keyId, nodes.length, threshold, signal);
    } catch (cause) {
      if (signal.aborted) throw cause;
      fault = describeError(cause);
    }
    await driver.cancel(fault ?? rehearsedReason);
    const { end, custodianApprovals } = driver.change ?? {};
    const isRecorded = end === rehearsedReason && custodianApprovals?.size !== 0;
    return fault ?? (isRecorded ? undefined : unrecorded);
  }
}
