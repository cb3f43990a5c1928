/** @module Faults on a provider's signers that nobody attends to, and what must hold during each. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import type { Provider, SignerRole } from "./provider.js";

/** The wait of eight seconds, a report, and a takeover. */
const faultMs = 20_000;

export class Unattended {
  /** These hosts publish no reports. */
  readonly offline: Set<SignerRole> = new Set();
  active: SignerRole = "signer1";
  readonly #dns: Provider;
  #before = 0;

  constructor(dns: Provider) {
    this.#dns = dns;
  }

  get standby(): SignerRole {
    return this.active === "signer1" ? "signer2" : "signer1";
  }

  /** Waits for two healthy signers, each of which may take over again. */
  async begin(): Promise<void> {
    this.offline.clear();
    await this.#dns.inStep();
    const [active, other] = await this.#dns.activeRoles();
    expect(other).to.equal(undefined);
    this.active = active!;
    await this.#dns.servers[this.standby].shell(
      `flock /var/lib/knot/thsm sed -i 's/"tookOverMs":[0-9]*,//' /var/lib/knot/thsm/state.json`,
    );
    for (const _ of [1, 2]) await this.report();
    this.#before = await this.#count();
  }

  async report(): Promise<void> {
    const online = [this.active, this.standby].filter((one) => !this.offline.has(one));
    await Promise.all(online.map((one) => this.#dns.publishReport(one)));
  }

  /** Lets updates arrive for the time of a takeover, and the reports go on until `isOver`. */
  async endure(
    isOver: () => Promise<boolean> = async () => true,
    mostMs: number = 180_000,
  ): Promise<void> {
    const startMs = Date.now();
    while (Date.now() < startMs + faultMs || !(await isOver())) {
      expect(Date.now() - startMs, "the fault's duration").to.be.below(mostMs);
      const isUpdated = Date.now() < startMs + faultMs;
      await Promise.all([this.report(), isUpdated && this.#dns.update(), sleep(3000)]);
    }
  }

  async takeovers(): Promise<number> {
    return (await this.#count()) - this.#before;
  }

  /** Asks each Knot, because its service may be unable to report. */
  async expectOneRolling(): Promise<void> {
    const manuals = await Promise.all(
      [this.active, this.standby].map((one) =>
        this.#dns.servers[one].attempt("knotc -t 2 conf-read 'policy[threshold].manual'"),
      ),
    );
    expect(manuals.filter(({ text }) => text.includes("= off")).length).to.be.at.most(1);
  }

  /** After the repair, every update arrives, and the former signer does not take the zones back. */
  async end(takeovers: readonly number[]): Promise<void> {
    this.offline.clear();
    await this.report();
    // Knot waits for up to a minute before it repeats a transfer.
    for (const server of Object.values(this.#dns.servers))
      await server.attempt("knotc zone-refresh");
    await this.#dns.inStep();
    await this.#dns.expectUpdates();
    await this.expectOneRolling();
    expect(await this.takeovers()).to.be.oneOf([...takeovers]);
    this.#dns.forgetUpdates();
  }

  async #count(): Promise<number> {
    const logs = await Promise.all(
      [this.active, this.standby].map((one) => this.#dns.servers[one].log("watch")),
    );
    return logs.join("").match(/signer-took-over/g)?.length ?? 0;
  }
}
