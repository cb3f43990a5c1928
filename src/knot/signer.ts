/** @module A signer: collects what its decisions rest on, and sends its lists of keys to the other signer. */
import { join } from "node:path";
import { writeFileDurably } from "../identity/secret-file.js";
import { stampOf } from "../base/util/file-stamp.js";
import { poll } from "../base/util/waiting.js";
import { Control } from "./control.js";
import { Kasp } from "./kasp.js";
import { isSame, listsInZone, zoneFileOf, type KeyList } from "./key-lists.js";
import { failureOf, type Problem } from "./problems.js";
import { isFarAfter, latestOf } from "./serials.js";
import { delayChanges, withoutPermissions } from "./running.js";
import { KnotSettings, type Remote } from "./settings.js";
import { keyZones, setupIn, type Setup } from "./setup.js";
import { State, withLock } from "./state.js";
import { startFaults } from "./supported.js";
import { Transactions } from "./transactions.js";
import { newestOf, serialsOf, Versions, type Published, type Version } from "./versions.js";

export interface KnotPaths {
  readonly socket: string;
  readonly knotConfig: string;
}

export interface Survey {
  /** Unix seconds, from before any server was asked. */
  readonly time: number;
  readonly setup: Setup;
  readonly state: State;
  readonly control: Control;
  readonly kasp: Kasp;
  /** Changes with the KASP database. */
  readonly kaspStamp: string;
  readonly transactions: Transactions;
  readonly served: ReadonlyMap<string, Version>;
  readonly published: (zone: string) => Published;
  /** Of the zones whose source answers, including the other signer's zone of keys. */
  readonly sourceSerials: ReadonlyMap<string, number>;
  /** The other signer's lists, as last transferred. */
  readonly copies: ReadonlyMap<string, KeyList>;
  readonly problems: Problem[];
}

const copyMs = 10_000;

export class Signer {
  readonly control: Control;
  readonly socket: string;
  readonly configFile: string;
  /** Known from the first lock on. */
  directory: string | undefined;
  /** In seconds. Only the service sets it, so that a takeover does not override the service's flag. */
  leastParentDelay: number = 0;
  readonly #without: readonly string[];
  /** The stored configuration for which this process has just reloaded Knot. If that has not helped, it must not loop. */
  #reloaded = "";
  readonly #versions = new Versions();
  readonly #lists = new Map<string, { serial: number; lists: Map<string, KeyList> }>();

  /** `without` names servers that are not asked. */
  constructor({ socket, knotConfig }: KnotPaths, without: readonly string[] = []) {
    this.control = Control.atSocket(socket);
    this.socket = socket;
    this.configFile = knotConfig;
    this.#without = without;
  }

  async setup(): Promise<Setup> {
    return setupIn(await this.control.settings());
  }

  async startFaults({ zones }: Setup): Promise<string[]> {
    const stored = await this.#stored();
    const names = zones.map(({ name }) => name);
    // After its start, Knot can confirm a KSK before the service has raised the delay.
    const isShort = delayChanges(stored, this.leastParentDelay).length > 0;
    const short = `each submission needs parent-delay: ${this.leastParentDelay} in ${this.configFile}, which thsm knot setup writes`;
    return [...(await startFaults(stored, names, this.configFile)), ...(isShort ? [short] : [])];
  }

  /** Knot drops a reload during a transaction, and systemd cannot tell. So after each, Knot gets any change of its files. */
  async repeatLostReload(): Promise<void> {
    // Knot would have refused an invalid file.
    const stored = await this.#stored().then(withoutPermissions, () => undefined);
    if (stored === undefined) return;
    const differs = stored !== withoutPermissions(await this.control.settings());
    if (differs && stored !== this.#reloaded) await this.control.run("reload");
    this.#reloaded = differs ? stored : "";
  }

  async #stored(): Promise<KnotSettings> {
    return KnotSettings.exported(await Control.ofConfig(this.configFile).run("conf-export"));
  }

  async exclusively<T>(action: () => Promise<T>): Promise<T> {
    return await withLock((this.directory ??= (await this.setup()).directory), action);
  }

  /** Needs the lock. */
  async survey(): Promise<Survey> {
    const [{ control }, setup] = [this, await this.setup()];
    const { directory, pair, zones, secondaries } = setup;
    const state = await State.read(directory, setup.parity);
    state.isActive ||= pair === undefined;
    const transactions = new Transactions(control, directory);
    await transactions.abortAbandoned();
    const time = Math.floor(Date.now() / 1000);
    const names = zones.map(({ name }) => name);
    const isAsked = ({ id }: Remote): boolean => !this.#without.includes(id);
    const [published, sourceSerials] = await Promise.all([
      this.#versions.published(secondaries.filter(isAsked), names),
      serialsOf([
        ...(pair ? [{ name: pair.peerZone, sources: pair.peers }] : []),
        ...zones.map(({ name, sources }) => ({
          name,
          sources: sources.filter(isAsked),
        })),
      ]),
    ]);
    // In this order, an update cannot make a secondary seem ahead of its signer.
    const read = (): Promise<Survey["served"]> =>
      this.#versions.served(control, [...names, ...keyZones]);
    let served = await read();
    const problems: Problem[] = [];
    let copies: Map<string, KeyList> | undefined;
    if (pair !== undefined) {
      const [offered, stored] = [
        sourceSerials.get(pair.peerZone),
        served.get(pair.peerZone)?.serial,
      ];
      if (offered !== undefined && offered !== stored) {
        await this.#fetchCopies(pair.peerZone, stored);
        served = await read();
      }
      copies = await this.#read(pair.peerZone, served).catch(
        (error: unknown) => void problems.push(failureOf(error, "unread")),
      );
    }
    // Without secondaries, resolvers get this signer's own version.
    for (const zone of secondaries.length === 0 ? names : []) {
      const own = served.get(zone);
      published.set(zone, { versions: own ? [own] : [], silent: [], isAnswered: true });
    }
    return {
      time,
      setup,
      state,
      control,
      kasp: new Kasp(setup, this.configFile, sourceSerials),
      kaspStamp: stampOf(join(setup.kasp, "data.mdb")),
      transactions,
      served,
      published: (zone) => published.get(zone) ?? { versions: [], silent: [], isAnswered: false },
      sourceSerials,
      // A takeover must be able to pass every list's serial, and stay within the secondaries' range.
      copies: new Map(
        [...(copies ?? [])].filter(([zone, { since }]) => {
          const known = newestOf(published.get(zone)?.versions ?? []) ?? served.get(zone);
          return known === undefined || !isFarAfter(since, known.serial);
        }),
      ),
      problems,
    };
  }

  /** The other signer may have taken over while this one was down. A blocking command would occupy a busy Knot's control thread. */
  async #fetchCopies(zone: string, stored: number | undefined): Promise<void> {
    await this.control.run("zone-retransfer", zone);
    await poll(
      () => this.control.run("zone-status", zone),
      (status) => !status.includes(`serial: ${stored ?? "-"} `) || !/running|pending/.test(status),
      { everyMs: 100, limitMs: copyMs },
    );
  }

  /** A standby returns what it has applied, which shows the active signer that the standby is current. */
  async send({ setup, state, served }: Survey): Promise<void> {
    if (setup.pair === undefined) return;
    const [{ directory, zones }, { ownZone }] = [setup, setup.pair];
    const lists = zones.flatMap(({ name }) => state.lists.get(name) ?? []);
    const sent = await this.#read(ownZone, served).catch(() => undefined);
    if (sent !== undefined && isSame([...sent.values()], lists)) return;
    // With the time as the serial, the other signer also accepts the zone after a reinstallation.
    const now = Math.floor(Date.now() / 1000);
    const serial = latestOf(now, (served.get(ownZone)?.serial ?? now - 1) + 1) >>> 0;
    await writeFileDurably(join(directory, "keys.zone"), zoneFileOf(lists, serial));
    await this.control.run("zone-reload", ownZone);
  }

  async #read(zone: string, served: Survey["served"]): Promise<Map<string, KeyList> | undefined> {
    const [serial, known] = [served.get(zone)?.serial, this.#lists.get(zone)];
    if (serial === undefined) return undefined;
    if (known?.serial === serial) return known.lists;
    const lists = listsInZone(await this.control.read("zone-read", zone));
    this.#lists.set(zone, { serial, lists });
    return lists;
  }
}
