/** @module The implementation of `HsmClient`. It connects in the background and gives every call a deadline. */
import { setMaxListeners } from "node:events";
import { parseStatement } from "../keys/ceremony/statement-text.js";
import type { Dnskey } from "../dns/dnskey.js";
import { describeError, HsmError, reasonOf } from "../base/errors.js";
import type { Cluster } from "../identity/cluster.js";
import type { Logger } from "../base/log.js";
import { modulusSizes } from "../scheme/index.js";
import type {
  ApprovedStatement,
  CallOptions,
  GuardTerms,
  MoveTerms,
  StatementInfo,
  StatementOptions,
  StatementProgress,
  VetoedStatement,
  KeyBond,
  KeyCatalog,
  DestroyedKey,
  DestroyResult,
  GenerateKeyOptions,
  HsmClient,
  ImportedKey,
  ImportKeyOptions,
  KeygenProgress,
  KeyInfo,
  PinState,
  RecordedBackup,
  RedealOptions,
  RedealResult,
  RefreshOptions,
  RefreshResult,
  RelabelOptions,
  RestoreOptions,
  SigningSession,
  Names,
  StoreObjectOptions,
  TokenObject,
} from "./api.js";
import { softwareVersion } from "../base/package.js";
import { expiriesOf } from "../streams/connection/certificates.js";
import { isConnected } from "../streams/connection/connection.js";
import { whyUnavailable } from "../streams/access/refusals.js";
import { streamNames } from "../streams/wire/subjects.js";
import { requireDealer } from "../keys/dealers.js";
import type { KeyRecord } from "../keys/key-record.js";
import { traceOrigins, type KeyOrigin } from "../keys/origin.js";
import type { ObjectStored } from "../streams/wire/objects.js";
import { openBus, type Bus } from "./bus.js";
import type { ReadyClientConfig } from "./config.js";
import { destroyKey, resultOf } from "./keys/destroy.js";
import { signingMetrics } from "./metrics.js";
import type { ClientFigures } from "./metrics-types.js";
import { ExpiringKeys } from "./keys/expiring-keys.js";
import type { ChangeContext } from "./changes/driver.js";
import { ChangeWatcher } from "./changes/watcher.js";
import { draftGuard, draftMove } from "./guard/draft.js";
import { statementsOf } from "./guard/progress.js";
import { reportSkr } from "./guard/deliver.js";
import { submitStatement, vetoStatement } from "./guard/submit.js";
import type { IdentityLock } from "./identity-lock.js";
import { importKey, type ImportContext } from "./import/import-key.js";
import { settleBackups } from "./import/leftovers.js";
import { boundBy, decideAll, relabelling } from "./keys/key-updates.js";
import { KeyMaker } from "./keygen/key-maker.js";
import { lossWarning } from "./keys/key-loss.js";
import type { KeyDecision } from "./keys/decisions.js";
import { warnOfCustodians, withCustodianWarnings } from "./custodian-check.js";
import { defaultBackup } from "./default-backup.js";
import { requireBackup } from "./changes/backup.js";
import { checkKeyOptions } from "./keygen/key-proposal.js";
import { OverdueKeys } from "./changes/overdue-keys.js";
import { PreparedDealers } from "./dealer/prepared-dealers.js";
import { redealKeys } from "./redeal/redeal.js";
import type { RestoreContext } from "./restore/context.js";
import { restoreKeys } from "./restore/restore.js";
import { refreshKeys } from "./refresh/refresh.js";
import { BackupKeeper } from "./keys/backup-keeper.js";
import { SavedStates } from "./keys/saved-states.js";
import { awaitRevival, reviveKey } from "./keys/revive.js";
import { Session } from "./session.js";
import { endSessionKey, makePermanent } from "./keys/session-keys.js";
import { objectOf, relabelObject, removeObject, storeObject } from "./token-objects.js";
import { track, whileAdvancing, within } from "./deadline.js";
import { Replacements } from "./redeal/replacements.js";
import { sendPulses } from "../streams/channels/report-relay.js";
import { pause, waitAtMost } from "../base/util/waiting.js";
import { defined } from "../base/util/lists.js";

const keygenMs = 1_200_000;
const connectMs = 10_000;
/** Bounds the first reading of THSM_KEY, which a hostile broker could prolong event by event. */
const readingMs = 1_200_000;
const retryMs = 500;
/** How long `close` waits for key operations in progress to be cancelled. */
const abandonMs = 3000;

export class Client implements HsmClient {
  readonly name: string;
  readonly #config: ReadyClientConfig;
  readonly #cluster: Cluster;
  readonly #identity: IdentityLock;
  readonly #log: Logger;
  /** Settles once the client is connected to NATS and has replayed THSM_KEY. */
  readonly #opening: Promise<Bus>;
  #bus: Bus | undefined;
  /** Why the client is not ready yet. */
  #notReadyReason: () => string = () =>
    `this client is still connecting to NATS at ${this.#cluster.servers.join(", ")}: try again`;
  #eventsRead: () => number = () => 0;
  /** Undefined if calls do not wait for a long first reading of THSM_KEY. */
  readonly #onSlowStart: ((events: number) => void) | undefined;
  #overdue: OverdueKeys | undefined;
  #expiring: ExpiringKeys | undefined;
  #replacements: Replacements | undefined;
  #stopPulses: (() => void) | undefined;
  #watcher: ChangeWatcher | undefined;
  #states: SavedStates | undefined;
  #keeper: BackupKeeper | undefined;
  /** Redeals, restores and refreshes in progress in this process. */
  readonly #changes = new Set<Promise<unknown>>();
  readonly #closing = new AbortController();
  readonly #sessions = new Set<Session>();
  readonly #dealers = new PreparedDealers();
  readonly #maker: KeyMaker;

  constructor(
    config: ReadyClientConfig,
    cluster: Cluster,
    identity: IdentityLock,
    log: Logger,
    followsReplacements: boolean = false,
    onSlowStart?: (events: number) => void,
  ) {
    this.name = config.name;
    this.#config = config;
    this.#cluster = cluster;
    this.#identity = identity;
    this.#log = log;
    // Only a daemon follows replacements, and it must answer before the module's timeout.
    this.#onSlowStart = onSlowStart ?? (followsReplacements ? undefined : () => {});
    this.#maker = new KeyMaker({
      config,
      cluster,
      dealers: this.#dealers,
      closing: this.#closing.signal,
      sweep: async () => this.#overdue?.sweep(),
      openSession: (bus, token) => this.#session(bus, token, "key generation"),
    });
    // Prepared primes are a whole key.
    cluster.onRoster(() => {
      if (!cluster.mayDeal(this.name)) this.#dealers.close();
    });
    this.#opening = this.#open(followsReplacements);
    // The failure is reported to the calls that await this promise.
    this.#opening.catch(() => undefined);
  }

  get tokens(): readonly string[] {
    return this.#cluster.tokensOf(this.name).map(({ name }) => name);
  }

  get backupKeepers(): readonly string[] {
    return this.#cluster.backupKeepers;
  }

  get connected(): boolean {
    return this.#bus !== undefined && isConnected(this.#bus.connection);
  }

  async figures(): Promise<ClientFigures> {
    const tls = this.#cluster.tlsOf(this.#config);
    return {
      client: this.name,
      software: softwareVersion,
      isConnected: this.connected,
      certificateEnds: tls === undefined ? {} : await expiriesOf(tls),
      signing: this.#bus === undefined ? undefined : signingMetrics(this.#bus),
    };
  }

  clientsOf(token: string): readonly string[] {
    return this.#cluster.tokens.find(({ name }) => name === token)?.clients ?? [];
  }

  get unlocked(): boolean {
    return this.#identity.isOpen;
  }

  async unlock(pin: string | Uint8Array, signal?: AbortSignal): Promise<Uint8Array> {
    const ticket = await this.#identity.open(
      typeof pin === "string" ? withoutLineBreak(pin) : bytesWithoutLineBreak(pin),
      signal,
    );
    this.#bus?.orphanedFiles.closeSessions();
    return ticket;
  }

  async unlockWithTicket(ticket: Uint8Array): Promise<void> {
    await this.#identity.openWithTicket(ticket);
    this.#bus?.orphanedFiles.closeSessions();
  }

  pinState(): Promise<PinState> {
    return this.#identity.pinState();
  }

  changePin(oldPin: string, newPin: string, signal?: AbortSignal): Promise<Uint8Array> {
    return this.#identity.changePin(withoutLineBreak(oldPin), withoutLineBreak(newPin), signal);
  }

  checkRecoveryCode(recoveryCode: string): Promise<void> {
    return this.#identity.checkRecoveryCode(recoveryCode);
  }

  resetPin(recoveryCode: string, newPin: string): Promise<Uint8Array> {
    return this.#identity.resetPin(recoveryCode, withoutLineBreak(newPin));
  }

  lock(): void {
    this.#identity.close();
  }

  async keys(token: string, options: CallOptions = {}): Promise<readonly KeyInfo[]> {
    this.#requireToken(token);
    return (await this.#ready(options)).keys.active(token);
  }

  async keyCatalog(options: CallOptions = {}): Promise<KeyCatalog> {
    const { keys } = await this.#ready(options);
    return {
      get: (keyId) => keys.activeInfo(keys.record(keyId)),
      summaries: () => keys.summaries(),
      onChange: (listener) => keys.onChange(listener),
      catchUp: () => keys.catchUp(),
    };
  }

  async keyOrigins(
    dnskeys: readonly Dnskey[],
    options: CallOptions = {},
  ): Promise<readonly KeyOrigin[]> {
    return traceOrigins(this.#cluster, (await this.#ready(options)).keys, dnskeys);
  }

  async backups(token: string, options: CallOptions = {}): Promise<readonly RecordedBackup[]> {
    this.#requireToken(token);
    const bus = await this.#ready(options);
    return withCustodianWarnings(bus, this.#config, bus.keys.backups(token));
  }

  get keysRevision(): number {
    return this.#bus?.keys.revision ?? 0;
  }

  async openSession(token: string, application: string): Promise<SigningSession> {
    this.#requireToken(token);
    const bus = await this.#ready({});
    this.#identity.require();
    return this.#session(bus, token, application);
  }

  prepareKey(modulusBits: number): void {
    if (this.#closing.signal.aborted || !modulusSizes.includes(modulusBits)) return;
    if (this.#cluster.mayDeal(this.name)) this.#dealers.prepare(modulusBits);
  }

  async generateKey(given: GenerateKeyOptions): Promise<KeyInfo> {
    const options = await this.#withDefaultBackup(given);
    this.#requireValidOptions(options);
    return await this.#make(options, (bus, deadlineMs) =>
      this.#maker.findOrMake(bus, options, deadlineMs),
    );
  }

  async importKey(given: ImportKeyOptions): Promise<ImportedKey> {
    const options = await this.#withDefaultBackup(given);
    // An import has no prime search.
    const onProgress = (progress: KeygenProgress): void => {
      if (progress.step !== "primes") options.onProgress?.(progress);
    };
    return await this.#make(options, async (bus, deadlineMs) => {
      await bus.keys.catchUp();
      requireDealer(this.#cluster, this.name, "import keys");
      const make: ImportContext["make"] = async (dealer, algorithm, policy, onProposed) => {
        const keyOptions = {
          ...options,
          algorithm,
          policy,
          isImported: true,
          onProgress,
          onProposed,
        };
        // The valid options depend on the key's algorithm, which is known only after the file is read.
        this.#requireValidOptions(keyOptions);
        return await this.#maker.findOrMake(bus, keyOptions, deadlineMs, dealer);
      };
      const isMaking = (keyId: string): boolean => this.#maker.isMaking(keyId);
      const context = { bus, parties: this.#cluster.parties.length, isMaking, make };
      return await importKey(context, options, this.#maker.signalOf(options, deadlineMs));
    });
  }

  /** Adds the default backup, unless the options name a backup or request a session key. */
  async #withDefaultBackup<
    T extends Pick<
      GenerateKeyOptions,
      "token" | "backup" | "bond" | "onWarning" | keyof CallOptions
    >,
  >(keyOptions: T): Promise<T> {
    if (keyOptions.backup !== undefined || keyOptions.bond !== undefined) return keyOptions;
    this.#requireToken(keyOptions.token);
    // The newest roster may have other custodians, or the first ones.
    if (this.#config.backupDirectory !== undefined)
      await this.#current({ timeoutMs: keygenMs, ...keyOptions });
    const backup = await defaultBackup(this.#config, this.#cluster, (reason) => {
      keyOptions.onWarning?.(reason);
      this.#log.warn(
        { event: "custodian-settings-outdated", reason },
        "client.toml does not fit the cluster's present custodians, so this client uses the roster's",
      );
    });
    return backup === undefined ? keyOptions : { ...keyOptions, backup };
  }

  async #make<T>(
    options: GenerateKeyOptions,
    run: (bus: Bus, deadlineMs: number) => Promise<T>,
  ): Promise<T> {
    this.#requireToken(options.token);
    if (options.backup !== undefined) await requireBackup(options.backup);
    const { signal, timeoutMs = keygenMs } = options;
    const deadlineMs = Date.now() + timeoutMs;
    const bus = await this.#ready(options);
    this.#identity.require();
    this.#states?.watch(options.backup?.directory);
    const late = (): HsmError =>
      new HsmError("ERR_DEADLINE", `key generation timed out after ${timeoutMs} ms`);
    const made = await within(run(bus, deadlineMs), {
      // Key generation enforces the deadline itself, and needs extra time to abandon the key.
      deadlineMs: deadlineMs + connectMs,
      signal,
      late,
    });
    // Only now, because the custodians can change during a search for primes.
    warnOfCustodians(bus, this.#config, options);
    return made;
  }

  redealKeys(options: RedealOptions): Promise<readonly RedealResult[]> {
    return this.#change("redeal", options, async (context, signal) => {
      for (const { keyId } of options.wishes) this.#record(context.bus, keyId);
      this.#states?.watch(options.backup?.directory);
      warnOfCustodians(context.bus, this.#config, options);
      return await redealKeys(
        context,
        { ...options, enrollmentMs: this.#config.enrollmentMs },
        signal,
      );
    });
  }

  restoreKeys(options: RestoreOptions): Promise<readonly RedealResult[]> {
    return this.#change("restore", options, (context, signal) =>
      restoreKeys(this.#restoring(context, signal), options, signal),
    );
  }

  #restoring(context: ChangeContext, signal: AbortSignal): RestoreContext {
    return {
      ...context,
      backupDirectory: this.#config.backupDirectory,
      check: (keyOptions) => {
        this.#requireToken(keyOptions.token);
        const terms = this.#maker.terms(keyOptions);
        checkKeyOptions(terms, this.#cluster, keyOptions);
        return terms;
      },
      make: (keyOptions, dealer) =>
        this.#make({ ...keyOptions, signal }, (bus, deadlineMs) =>
          this.#maker.findOrMake(bus, { ...keyOptions, signal }, deadlineMs, dealer),
        ),
    };
  }

  refreshKeys(options: RefreshOptions): Promise<readonly RefreshResult[]> {
    return this.#change("refresh", options, (context, signal) => {
      for (const keyId of options.keyIds) this.#record(context.bus, keyId);
      return refreshKeys(context, options, signal);
    });
  }

  async draftGuard(terms: GuardTerms, options: CallOptions = {}): Promise<string> {
    return draftGuard(this.#cluster, this.#record(await this.#ready(options), terms.keyId), terms);
  }

  async draftMove(terms: MoveTerms, options: CallOptions = {}): Promise<string | undefined> {
    return draftMove(this.#cluster, this.#record(await this.#ready(options), terms.keyId), terms);
  }

  submitStatement(
    approved: ApprovedStatement,
    options: StatementOptions = {},
  ): Promise<StatementProgress> {
    const { enrollmentMs } = this.#config;
    return this.#change("submission", options, (context, signal) => {
      const record = this.#record(context.bus, parseStatement(approved.text).keyId);
      return submitStatement(context, record, approved, { ...options, enrollmentMs }, signal);
    });
  }

  vetoStatement(
    vetoed: VetoedStatement,
    options: StatementOptions = {},
  ): Promise<StatementProgress> {
    return this.#change("submission", options, (context, signal) => {
      const record = this.#record(context.bus, parseStatement(vetoed.text).keyId);
      return vetoStatement(context, record, vetoed, options, signal);
    });
  }

  reportSkr(text: string, expires: Date, options: CallOptions = {}): Promise<void> {
    return this.#change("submission", options, (context, signal) => {
      const record = this.#record(context.bus, parseStatement(text).keyId);
      return reportSkr(context, record, text, expires, signal);
    });
  }

  async statements(token: string, options: CallOptions = {}): Promise<readonly StatementInfo[]> {
    this.#requireToken(token);
    const { keys } = await this.#ready(options);
    const records = keys.select((key) => key.token === token);
    return Array.from(records, (record) => statementsOf(this.#cluster, record)).flat();
  }

  /** Runs an operation that may give existing keys new shares. It is cancelled when the client closes. */
  async #change<T>(
    operation: "redeal" | "restore" | "refresh" | "submission",
    { signal }: Pick<CallOptions, "signal">,
    run: (context: ChangeContext, signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const bus = await this.#current(signal === undefined ? {} : { signal });
    // The audit log shows this name for the session of the test signature.
    const application = operation === "redeal" || operation === "restore" ? "re-deal" : operation;
    const openSession = (token: string): Session => this.#session(bus, token, application);
    const combined = AbortSignal.any(defined([this.#closing.signal, signal]));
    // Every pending request to the dealer process listens to this signal.
    setMaxListeners(0, combined);
    const running = run({ bus, cluster: this.#cluster, client: this.name, openSession }, combined);
    track(this.#changes, running);
    try {
      return await running;
    } catch (cause) {
      if (!combined.aborted) throw cause;
      throw new HsmError("ERR_ABORTED", `the ${operation} was cancelled`, { cause });
    }
  }

  async destroyKey(keyId: string, options: CallOptions = {}): Promise<DestroyResult> {
    const bus = await this.#current(options);
    return await destroyKey(bus, this.#record(bus, keyId), options);
  }

  async destroyedKeys(token: string, options: CallOptions = {}): Promise<readonly DestroyedKey[]> {
    this.#requireToken(token);
    const { keys } = await this.#ready(options);
    const destroyed = keys.select((key) => key.state === "destroyed" && key.token === token);
    return Array.from(destroyed, (record) => ({ ...resultOf(record), token, label: record.label }));
  }

  relabelKey(keyId: string, names: Names, options: RelabelOptions = {}): Promise<void> {
    return this.#updateKey(keyId, (key) => relabelling(key, names, options.half), options);
  }

  removePublicHalf(keyId: string, options: CallOptions = {}): Promise<void> {
    return this.#updateKey(keyId, () => [{ type: "public-removed" }], options);
  }

  letKeyGo(keyId: string, ends: Date, options: CallOptions = {}): Promise<void> {
    return this.#updateKey(keyId, () => [{ type: "let-go", ends: ends.toISOString() }], options);
  }

  async keepKey(keyId: string, options: CallOptions = {}): Promise<void> {
    const bus = await this.#current(options);
    // The second event tells status that a person knows of the deletion.
    for (let i = 0; i < 2 && this.#record(bus, keyId).state !== "destroyed"; i++)
      await this.#updateKey(keyId, () => [{ type: "kept" }], options);
    // Another client may have destroyed the key just before `kept` was stored.
    const record = this.#record(bus, keyId);
    if (record.state === "destroyed") {
      bus.keys.requireMayDecide(this.name, record, "revived");
      await reviveKey(bus, record, options);
    }
    await awaitRevival(bus, keyId, options);
  }

  async makeKeyPermanent(keyId: string, names: Names, options: CallOptions = {}): Promise<void> {
    const bus = await this.#current(options);
    if ((await defaultBackup(this.#config, this.#cluster)) !== undefined) {
      throw new HsmError(
        "ERR_REFUSED_BY_POLICY",
        "client.toml requires a backup of every permanent key, and a session key has none: generate the key with CKA_TOKEN = TRUE",
      );
    }
    const record = this.#record(bus, keyId);
    const { proposal, everHolders } = record.dealing;
    const risk = lossWarning(
      proposal,
      proposal.threshold,
      everHolders.length,
      this.#config.acceptKeyLoss,
    );
    if (risk && this.#cluster.isProduction)
      throw new HsmError("ERR_REFUSED_BY_POLICY", `the key stays a session key: ${risk}`);
    await makePermanent(bus, record, names, options);
  }

  async endSessionKey(keyId: string, owner: string, options: CallOptions = {}): Promise<boolean> {
    const bus = await this.#current(options);
    return await endSessionKey(bus, this.#record(bus, keyId), owner, options);
  }

  extendKey(keyId: string, bond: KeyBond, options: CallOptions = {}): Promise<void> {
    return this.#updateKey(keyId, () => [boundBy(bond)], options);
  }

  async #updateKey(
    keyId: string,
    decisions: (record: KeyRecord) => KeyDecision[],
    options: CallOptions,
  ): Promise<void> {
    const bus = await this.#current(options);
    const record = this.#record(bus, keyId);
    if (record.state !== "active") {
      throw new HsmError("ERR_KEY_NOT_ACTIVE", `key ${keyId} is ${record.state}`);
    }
    bus.keys.requireMayDecide(this.name, record);
    await decideAll(bus, record, decisions(record), options);
  }

  #record(bus: Bus, keyId: string): KeyRecord {
    const record = bus.keys.record(keyId);
    if (record === undefined || !this.tokens.includes(record.proposal.token)) {
      throw new HsmError("ERR_UNKNOWN_KEY", `there is no key ${keyId}`);
    }
    return record;
  }

  async objects(token: string, options: CallOptions = {}): Promise<readonly TokenObject[]> {
    this.#requireToken(token);
    return (await this.#ready(options)).keys.objects.of(token).map(objectOf);
  }

  async storeObject(options: StoreObjectOptions): Promise<TokenObject> {
    this.#requireToken(options.token);
    return await storeObject(await this.#current(options), options);
  }

  async relabelObject(objectId: string, names: Names, options: CallOptions = {}): Promise<void> {
    const bus = await this.#current(options);
    await relabelObject(bus, this.#object(bus, objectId), names, options);
  }

  async removeObject(objectId: string, options: CallOptions = {}): Promise<void> {
    const bus = await this.#current(options);
    await removeObject(bus, this.#object(bus, objectId), options);
  }

  #object(bus: Bus, objectId: string): ObjectStored {
    const object = bus.keys.objects.get(objectId);
    if (object === undefined || !this.tokens.includes(object.token)) {
      throw new HsmError("ERR_UNKNOWN_KEY", `there is no object ${objectId}`);
    }
    return object;
  }

  /** Requires the identity to be unlocked, and catches up with THSM_KEY. */
  async #current(options: CallOptions): Promise<Bus> {
    const bus = await this.#ready(options);
    this.#identity.require();
    await within(bus.keys.catchUp(), {
      deadlineMs: Date.now() + (options.timeoutMs ?? connectMs),
      signal: options.signal,
      late: () => this.#unread(bus),
    });
    return bus;
  }

  async close(): Promise<void> {
    await Promise.all([...this.#sessions].map((session) => session.close()));
    this.#replacements?.close();
    this.#stopPulses?.();
    this.#keeper?.close();
    this.#closing.abort();
    this.#dealers.close();
    // Let key generations and redeals record their cancellation before the connection closes.
    const ended = Promise.all([this.#maker.ended(), Promise.allSettled(this.#changes)]);
    await waitAtMost(abandonMs, ended);
    this.#overdue?.close();
    this.#expiring?.close();
    this.#watcher?.close();
    await this.#states?.close();
    await this.#settleBackups();
    await this.#opening.then(
      (bus) => bus.close(),
      () => undefined,
    );
  }

  /** Also if this process had nothing left to import. A locked client only reads, and a disconnected one may be outdated. */
  async #settleBackups(): Promise<void> {
    if (this.#bus === undefined || !this.connected || !this.unlocked) return;
    await settleBackups(this.#bus).catch((error: unknown) =>
      this.#log.warn(
        { event: "cannot-settle-the-backups", error: describeError(error) },
        "cannot complete the files that an interrupted import has left in the backup directory",
      ),
    );
  }

  #session(bus: Bus, token: string, application: string): Session {
    const { window, batch, timeoutMs } = this.#config;
    const session = new Session(
      {
        bus,
        window,
        batch,
        timeoutMs,
        onSigning: () => this.#dealers.signing(),
        onUse: (record) => {
          // Only a daemon follows replacements.
          if (this.#replacements && this.#cluster.roster) void this.#expiring?.keepInUse(record);
        },
        onClosed: () => this.#sessions.delete(session),
      },
      token,
      application,
    );
    this.#sessions.add(session);
    return session;
  }

  async #open(followsReplacements: boolean): Promise<Bus> {
    const { signal } = this.#closing;
    const onFailure = (reason: string): void => void (this.#notReadyReason = () => reason);
    const bus = await openBus(
      this.#config,
      this.#cluster,
      this.#identity,
      this.#log,
      signal,
      onFailure,
    );
    this.#notReadyReason = () => this.#whyUnread(bus);
    this.#eventsRead = () => bus.keys.applied;
    for (let isFirst = true; ; isFirst = false) {
      try {
        const loading = Promise.all([bus.keys.catchUp(), bus.book.load()]);
        await within(loading, { deadlineMs: Infinity, signal, late: () => this.#unread(bus) });
        break;
      } catch (error) {
        if (signal.aborted) {
          await bus.close();
          throw error;
        }
        // The streams may not exist yet, or may still be electing a leader.
        this.#notReadyReason = () => reasonOf(error);
        if (isFirst)
          this.#log.warn(
            { event: "cannot-read-the-keys-yet", error: describeError(error) },
            "cannot read the keys from NATS yet; retrying",
          );
        await pause(retryMs, signal);
      }
    }
    this.#overdue = new OverdueKeys(bus, (keyId) => this.#maker.isMaking(keyId));
    this.#expiring = new ExpiringKeys(bus);
    this.#watcher = new ChangeWatcher(bus);
    this.#states = new SavedStates(bus);
    // Only a daemon follows replacements.
    if (followsReplacements) {
      this.#replacements = new Replacements(bus, this);
      if (this.#cluster.roster) this.#stopPulses = sendPulses(bus.connection, this.name);
      void this.#states.sweep();
      this.#keeper = new BackupKeeper(bus.backups, this.#config.loginFile, this.#log);
    }
    this.#bus = bus;
    bus.orphanedFiles.takeOver();
    return bus;
  }

  /**
   * Waits for the first connection. A longer `timeoutMs` extends the wait at most to the signing timeout.
   * Except in a daemon, the wait starts again if the client has read more events meanwhile.
   */
  async #ready({ signal, timeoutMs }: CallOptions): Promise<Bus> {
    if (this.#closing.signal.aborted) throw new HsmError("ERR_ABORTED", "the client is closed");
    const waitMs = Math.min(timeoutMs ?? connectMs, Math.max(connectMs, this.#config.timeoutMs));
    const late = (): HsmError => new HsmError("ERR_BROKER_UNREACHABLE", this.#notReadyReason());
    const report = this.#onSlowStart;
    if (report === undefined)
      return await within(this.#opening, { deadlineMs: Date.now() + waitMs, signal, late });
    const deadlineMs = Date.now() + Math.min(timeoutMs ?? readingMs, readingMs);
    let events = this.#eventsRead();
    return await whileAdvancing(this.#opening, { deadlineMs, signal, late }, waitMs, () => {
      if (this.#eventsRead() === events) return false;
      events = this.#eventsRead();
      report(events);
      return true;
    });
  }

  #unread(bus: Bus): HsmError {
    return new HsmError("ERR_BROKER_UNREACHABLE", this.#whyUnread(bus));
  }

  /** Explains why THSM_KEY could not be read to its end. */
  #whyUnread({ connection, keys }: Bus): string {
    const reason = whyUnavailable(connection, streamNames.keys);
    if (reason !== undefined) return reason;
    if (!isConnected(connection))
      return `NATS does not answer at ${this.#cluster.servers.join(", ")}`;
    if (this.#bus === undefined && keys.applied > 0) {
      return `this client is still reading the keys, at event ${keys.applied}: try again`;
    }
    return "this client is connected to NATS, but could not read THSM_KEY in time: try again, or run thsm doctor";
  }

  #requireValidOptions(options: GenerateKeyOptions): void {
    this.#requireToken(options.token);
    checkKeyOptions(this.#maker.terms(options), this.#cluster, options);
  }

  #requireToken(token: string): void {
    if (!this.tokens.includes(token)) {
      throw new HsmError(
        "ERR_UNKNOWN_KEY",
        `client ${this.name} has no access to a token named ${token}`,
      );
    }
  }
}

/** PIN files end in a line break, which some programs pass on, such as GnuTLS with pin-source. */
function withoutLineBreak(pin: string): string {
  return pin.replace(/\r?\n$/, "");
}

function bytesWithoutLineBreak(pin: Uint8Array): Uint8Array {
  if (pin.at(-1) !== 0x0a) return pin;
  return pin.subarray(0, pin.at(-2) === 0x0d ? -2 : -1);
}
