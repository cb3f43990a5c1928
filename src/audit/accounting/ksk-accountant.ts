/** @module Runs the rounds of the accounting for KSKs in the monitoring service, and saves their state. */
import { existsSync } from "node:fs";
import type { NatsConnection } from "nats";
import { codeOf, describeError } from "../../base/errors.js";
import { lockDirectory } from "../../identity/process-lock.js";
import { silentLogger } from "../../base/log.js";
import { connectMember, type MemberFile } from "../../streams/members/member.js";
import { mkdir } from "../../base/process/files.js";
import { readAuditor } from "../auditor.js";
import { findingId } from "../checks/acknowledged.js";
import { formatFinding } from "../checks/report.js";
import { KskLedger } from "./ksk-ledger.js";
import { acknowledgedIds, reportOf, type KskReport } from "./ksk-report.js";
import { noteGap, type RequestSources } from "./ksk-requests.js";
import { readAccounting, type Accounting } from "./ksk-settings.js";
import { StateFile, type KskState } from "./ksk-state.js";

interface AccountantOptions {
  /** The sources of one round. They come from `health/`, which this folder may not import. */
  readonly sourcesOf: (member: MemberFile, connection: NatsConnection) => RequestSources;
  /** Gets a line for each new key, finding and failure. */
  readonly log: (text: string) => void;
}

export class KskAccountant {
  readonly #file: string;
  readonly #options: AccountantOptions;
  #ledger: KskLedger | undefined;
  #release: (() => Promise<void>) | undefined;
  #acknowledged: ReadonlySet<string> = new Set();
  #failure = "";

  constructor(auditorFile: string, options: AccountantOptions) {
    [this.#file, this.#options] = [auditorFile, options];
  }

  /** It never rejects: after a failure, the report grows old. */
  async round(): Promise<KskReport> {
    let state = this.#ledger?.state;
    try {
      const member = await readAuditor(this.#file);
      const file = new StateFile(this.#file);
      this.#acknowledged = await acknowledgedIds(this.#file, member);
      this.#ledger ??= await this.#open(file);
      // Without the lock, another dashboard does the work.
      state = this.#ledger?.state ?? (await file.read());
      if (this.#ledger !== undefined) await this.#work(this.#ledger, member, file);
      this.#failure = "";
    } catch (error) {
      const text = `cannot account for the KSKs: ${describeError(error)}`;
      if (text !== this.#failure) this.#options.log((this.#failure = text));
    }
    return reportOf(state, this.#acknowledged, Date.now());
  }

  async close(): Promise<void> {
    await this.#release?.();
    [this.#ledger, this.#release] = [undefined, undefined];
  }

  async #open(file: StateFile): Promise<KskLedger | undefined> {
    await mkdir(file.directory, { recursive: true, mode: 0o700 });
    this.#release ??= await lockDirectory(file.directory).catch((error: unknown) => {
      if (codeOf(error) !== "ERR_CONFLICT") throw error;
      return undefined;
    });
    if (this.#release === undefined) return undefined;
    const saved = await file.read();
    const state: KskState = saved ?? { zones: {}, uses: {}, events: [], findings: [] };
    if (saved === undefined && existsSync(file.marker))
      noteGap(state, 0, `the state in ${file.directory} was lost or damaged`, Date.now());
    return new KskLedger(state, Date.now, this.#options.log);
  }

  async #work(ledger: KskLedger, member: MemberFile, file: StateFile): Promise<void> {
    const settings = await readAccounting(this.#file);
    const [known, { checkedMs }] = [new Set(ledger.state.findings.map(findingId)), ledger.state];
    await ledger.poll(settings);
    try {
      await this.#check(ledger, settings, member);
    } finally {
      await ledger.judge(settings, this.#acknowledged);
      for (const finding of ledger.state.findings)
        if (!known.has(findingId(finding))) this.#options.log(formatFinding(finding));
      await file.write(ledger.state).catch((error: unknown) => {
        // A restart would forget the sets that were seen meanwhile, so a full disk must not stay unnoticed.
        ledger.state.checkedMs = checkedMs ?? 0;
        throw error;
      });
    }
  }

  async #check(ledger: KskLedger, settings: Accounting, member: MemberFile): Promise<void> {
    const connection = await connectMember(member, silentLogger);
    try {
      await ledger.check(settings, member.cluster, this.#options.sourcesOf(member, connection));
    } finally {
      await connection.close();
    }
  }
}
