/** @module A zone that Knot signs, a parent that follows its CDS records at once, and a resolver that checks both while time passes. */
import { readFile } from "node:fs/promises";
import { expect } from "chai";
import { day } from "../../../src/admin/ceremony/views/format.js";
import { until } from "../../support/until.js";
import { dig, type Resolver } from "./resolver.js";
import type { Changes, Section, Zone } from "./site.js";

export const hour = 3600;
/** Less than the TTLs of the guides' zone, so the resolver still has some records from the check before. */
const shortStep = 2400;

export interface Ceremony {
  readonly quarter: number;
  /** The page and the section with `thsm ceremony plan`. */
  readonly plan: Section;
  /** Files with the DS records that the approvers add to the expected digests. */
  readonly expected?: readonly string[];
  /** False leaves the import to the caller. */
  readonly imports?: boolean;
}

export class WatchedZone {
  readonly zone: Zone;
  /** Replaces the pages' examples from now on. */
  readonly changes: Record<string, string> = {};
  /** The parent's DS records. */
  ds: readonly string[] = [];
  readonly #resolver: Resolver;
  readonly #port: number;
  /** The tags of the keys that have signed an answer, and until when a cache may hold it. */
  readonly #cached = new Map<string, number>();

  /** `port`: where the resolver and the parent find the zone. */
  constructor(zone: Zone, resolver: Resolver, port: number) {
    this.#port = port;
    this.zone = zone;
    this.#resolver = resolver;
  }

  /** Follows a section on the name server, and validates before and after it. */
  async follow(page: string, title: string, more: Changes = {}): Promise<void> {
    await this.check();
    await this.zone.guide(page, { ...this.changes, ...more }).follow(title);
    await this.check();
  }

  async followOnCeremonyHost(page: string, title: string, more: Changes = {}): Promise<string> {
    return await this.zone.ceremonyGuide(page, { ...this.changes, ...more }).follow(title);
  }

  /** Runs a script in the name server's working directory. */
  async shell(script: string): Promise<string> {
    const parameters = ["-euc", `cd "$1"; ${script}`, "sh", this.zone.path("")];
    return (await this.zone.host.succeed("sh", parameters)).stdout.toString("utf8").trim();
  }

  /** The RDATA of a file's first DS record, as dig prints it. */
  async dsIn(file: string): Promise<string> {
    const [, data = ""] = / DS (.*)/.exec(await readFile(this.zone.path(file), "utf8")) ?? [];
    return data.toUpperCase();
  }

  async delegate(...ds: string[]): Promise<void> {
    this.ds = ds.map((one) => one.toUpperCase()).toSorted();
    await this.#resolver.delegate(this.ds.join("\n"));
  }

  /** From the request's digests on. Returns an approver's screen. */
  async holdCeremony({ quarter, plan, expected = [], imports = true }: Ceremony): Promise<string> {
    const files = { q1: `q${quarter}` };
    await this.zone.guide("ceremony", files).follow("Announce the ZSKs");
    await this.shell(`cat /dev/null ${expected.join(" ")} >>q${quarter}-digests.txt`);
    await this.followOnCeremonyHost(...plan);
    const [screen = ""] = await this.zone.approve(["alice", "bob"], files);
    await this.followOnCeremonyHost("ceremony", "Sign", files);
    if (imports) await this.follow("ceremony", "Import the response", files);
    return screen;
  }

  /** Checks often while the caches have records from before the last change, and then every week. */
  async wait(seconds: number): Promise<void> {
    const { clock } = this.zone;
    const end = clock.now + seconds;
    for (let steps = 0; clock.now < end; steps++) {
      clock.advanceTo(Math.min(end, clock.now + (steps < 3 ? shortStep : 7 * day)));
      await this.check();
    }
  }

  /** Passes a time at which the zone changes by itself, with full caches. */
  async cross(time: number): Promise<void> {
    await this.wait(time - hour / 4 - this.zone.clock.now);
    await this.wait(shortStep);
  }

  /** @throws unless Knot signs without errors, and the resolver authenticates its answers */
  async check(): Promise<void> {
    const { host, server } = this.zone;
    await until("Knot has done what is due", async () => {
      const { text } = await host.succeed("knotc", ["zone-status", "example.com"]);
      return !/pending|running/.test(text);
    });
    expect(server.said.match(/.* error: .*/g) ?? []).to.deep.equal([]);
    await this.#resolver.validate();
    const answers = await dig(
      this.#port,
      "example.com CDS",
      "example.com DNSKEY +rrcomments",
      "www.example.com A",
    );
    const all = (pattern: RegExp): string[] =>
      [...answers.matchAll(pattern)].map(([, found = ""]) => found).toSorted();
    this.#checkCachedSignatures(all(/key id = (\d+)/g), all(/RRSIG\s+A(?: \d+){5} (\d+)/g));
    const cds = all(/\sIN\s+CDS\s+(\d.*)/g);
    if (cds.length > 0 && cds.join() !== this.ds.join()) await this.delegate(...cds);
  }

  /** Unbound validates an answer only once. A validator behind another cache can get old signatures with new keys. */
  #checkCachedSignatures(published: readonly string[], signers: readonly string[]): void {
    const { now } = this.zone.clock;
    this.#cached.set(signers.join(), now + hour);
    for (const [tags, end] of this.#cached) {
      if (now < end && !tags.split(",").some((tag) => published.includes(tag)))
        throw new Error(
          `caches may have signatures of ${tags}, but the zone has only the keys ${published.join()}`,
        );
    }
  }
}
