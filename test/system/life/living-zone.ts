/** @module A zone whose name server rolls its keys unattended, a parent that follows its CDS records, and a resolver that judges it. */
import { setTimeout as sleep } from "node:timers/promises";
import type { TestCluster } from "../../support/dev-cluster.js";
import { reservePort } from "../../support/ports.js";
import { run } from "../../support/run.js";
import { dig, startResolver, type Resolver } from "../ceremony/resolver.js";
import { Site, type Algorithm, type Program, type Zone } from "../ceremony/site.js";
import { bindPolicy, knotPolicy, type Timers } from "./policies.js";
import { startSecondary, type Secondary } from "./secondary.js";

const pollMs = 1000;
/** Lets the name server notice a jump of its clock. */
const wakeMs = 200;
const longestTaskMs = 300_000;

export class LivingZone {
  readonly #secondary: Secondary | undefined;
  readonly #timers: Timers;
  readonly #zone: Zone;
  readonly #resolver: Resolver;
  #ds = "";
  #polls = 0;
  /** The DNSKEY RRset, as the resolver last authenticated it. */
  #keys: readonly string[] = [];

  private constructor(timers: Timers, zone: Zone, resolver: Resolver, secondary?: Secondary) {
    this.#secondary = secondary;
    this.#timers = timers;
    this.#zone = zone;
    this.#resolver = resolver;
  }

  /** Returns when the parent has the first DS record, and the zone validates. */
  static async start(
    cluster: TestCluster,
    program: Program,
    algorithm: Algorithm,
    timers: Timers,
  ): Promise<LivingZone> {
    const parent = { port: await reservePort(), ttl: timers.ttl };
    const policy =
      program === "BIND"
        ? bindPolicy(timers, parent.port, await reservePort())
        : knotPolicy(timers, parent.port);
    const zone = await (await Site.start(cluster)).startZone(program, algorithm, policy, "online");
    await zone.verify();
    const secondary = program === "BIND" ? await startSecondary(cluster, zone.port) : undefined;
    const resolver = await startResolver(cluster, zone.clock, (secondary ?? zone).port, parent);
    const living = new LivingZone(timers, zone, resolver, secondary);
    await living.#followCds();
    await living.#liveUntil("a CDS record", () => living.#ds !== "");
    await living.#judge();
    return living;
  }

  /** Polls the resolver until the work ends. */
  async during(work: Promise<unknown>): Promise<void> {
    const ended = Promise.allSettled([work]).then(() => true);
    do await this.#judge();
    while (!(await Promise.race([ended, sleep(pollMs, false)])));
    await work;
  }

  /** Lasts until the KSK and the ZSK are replaced. The name server restarts during the first rollover, and a signature lifetime follows. */
  async liveThroughRollovers(): Promise<void> {
    const old = this.#keys;
    await this.#liveUntil("a new key", () => this.#keys.some((key) => !old.includes(key)));
    await this.#zone.restart();
    await this.outliveSignatures();
    await this.#liveUntil(
      "the old keys' removal",
      () => !this.#keys.some((key) => old.includes(key)),
    );
  }

  /** Lasts until all of the present signatures have expired. */
  async outliveSignatures(): Promise<void> {
    const { clock } = this.#zone;
    const end = clock.now + this.#timers.signature;
    await this.#liveUntil("the signatures' end", () => clock.now > end);
  }

  async #liveUntil(what: string, isReached: () => boolean): Promise<void> {
    const { clock } = this.#zone;
    const { step, ksk, zsk } = this.#timers;
    const deadline = clock.now + ksk + zsk;
    while (!isReached()) {
      if (clock.now > deadline) throw this.#failure(`waited in vain for ${what}`);
      clock.advanceTo(clock.now + step);
      await this.during(this.#untilIdle());
      await this.#followCds();
    }
  }

  async #untilIdle(): Promise<void> {
    const deadline = Date.now() + longestTaskMs;
    await sleep(this.#timers.step > 0 ? wakeMs : pollMs);
    while (await this.#isBusy()) {
      if (Date.now() > deadline) throw this.#failure("the name server stays busy");
      await sleep(pollMs);
    }
  }

  async #isBusy(): Promise<boolean> {
    if (this.#secondary !== undefined) return !(await this.#secondary.refresh());
    const { text } = await this.#zone.host.succeed("knotc", ["zone-status", "example.com"]);
    return /pending|running/.test(text);
  }

  async #followCds(): Promise<void> {
    const ds = recordsIn(await dig(this.#zone.port, "example.com CDS"), "CDS").join("\n");
    if (ds === "" || ds === this.#ds) return;
    await this.#resolver.delegate(ds);
    this.#ds = ds;
  }

  /** Asks each question once. The new name bypasses the cache, so its signatures must fit the cached keys. */
  async #judge(): Promise<void> {
    // Before its first DS record, the zone is insecure.
    if (this.#ds === "") return;
    const flags = `-r @127.0.0.1 -p ${this.#resolver.port} +dnssec +nosplit +time=15 +tries=1`;
    const questions = `www.example.com A example.com DNSKEY n${this.#polls++}.example.com A`;
    const { text } = await run("dig", `${flags} ${questions}`.split(" "));
    const authenticated = text.match(/(?<=status: )\w+(?=.*\n;; flags:[ a-z]* ad\b)/g);
    this.#keys = recordsIn(text, "DNSKEY");
    if (authenticated?.join() !== "NOERROR,NOERROR,NXDOMAIN" || !text.includes("192.0.2.2"))
      throw this.#failure(
        `a bogus or missing answer:\n${text}Unbound logged: ${this.#resolver.log()}`,
      );
  }

  #failure(what: string): Error {
    const { clock, server } = this.#zone;
    const time = new Date(1000 * clock.now).toISOString();
    return new Error(`${time}: ${what}\nThe name server logged: ${server.said.slice(-6000)}`);
  }
}

/** Returns the RDATA of each record of the type. */
function recordsIn(answers: string, type: string): string[] {
  return (answers.match(new RegExp(`(?<=\\sIN\\s+${type}\\s+)\\d.*`, "g")) ?? []).toSorted();
}
