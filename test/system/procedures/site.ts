/** @module The machines and people of a production cluster, on simulated hosts. People type the manual's commands on terminals. */
import { expect } from "chai";
import { bootableHosts, Hosts } from "../../support/hosts.js";
import { Manual, type Section } from "../../support/manual.js";
import { installed, needs, slow } from "../../support/needs.js";
import { procedure, type Step } from "../../support/steps.js";
import { Terminal, type Replies } from "./terminal.js";

/** The owner of the cluster's directory. */
export const workstation = "ada@admin";

export class Site {
  readonly hosts: Hosts = new Hosts();
  readonly manual: Manual = new Manual();
  /** The passphrases by their owner's name, and each client's PIN as `PIN of NAME`. */
  readonly paper: Map<string, string> = new Map();

  section(page: string, title: string): Section {
    return this.manual.section(page, title);
  }

  start(who: string, command: string, replies: Replies = []): Terminal {
    const pin = [/PIN: $/, this.paper.get(`PIN of ${who.replace(/.*@/, "")}`) ?? ""] as const;
    return new Terminal(this.hosts, who, command, [...replies, pin]);
  }

  /** The command must succeed. Returns the screen. */
  run(who: string, command: string, replies: Replies = []): Promise<string> {
    return this.start(who, command, replies).ends();
  }

  async runOn(hosts: readonly string[], command: string): Promise<void> {
    await Promise.all(hosts.map((host) => this.run(host, command)));
  }

  /** Copies the files that match a pattern into a directory. They then belong to the recipient, and are public. */
  async send(from: string, files: string, to: string, directory = "."): Promise<void> {
    const [[source, sourceHome], [target, home, user]] = [placeOf(from), placeOf(to)];
    const archive = await this.hosts.on(
      source,
      `cd ${sourceHome}; tar -cz --mode a+r --transform 's,.*/,,' ${files} | base64 -w 0`,
    );
    await this.hosts.on(
      target,
      `cd ${home}; echo ${archive} | base64 -d | runuser -u ${user} -- tar -xz --no-same-owner -C ${directory}`,
    );
  }

  /** Waits until status on the workstation has a line that matches an extended regular expression. */
  async statusShows(pattern: string): Promise<void> {
    await this.#untilStatus(`grep -E '${pattern}'`);
  }

  async statusLacks(pattern: string): Promise<void> {
    await this.#untilStatus(`grep '^SIGNING WORKS' <<<$status && ! grep -E '${pattern}'`);
  }

  async #untilStatus(check: string): Promise<void> {
    const status = "cd ~ada; status=$(runuser -u ada -- thsm status 2>&1 || :)";
    await this.hosts
      .until("admin", `${status}; ${check} <<<$status`)
      .catch(async (cause: unknown) => {
        throw new Error(await this.hosts.asAdmin("thsm status 2>&1 || :"), { cause });
      });
  }

  /** Waits until all machines work. Knot then signs the zone again, and the result must validate. */
  async expectValidZone(): Promise<void> {
    await this.statusLacks("^SIGNING.*(away|behind|damaged|refusing)");
    await this.hosts.until("alice", "knotc zone-read example.com @ RRSIG");
    await this.run("alice", "knotc -b -t 120 zone-sign example.com");
    await this.run("alice", this.section("guides/knot", "Verify the signed zone").script());
  }

  /** The ids of a client's active keys, oldest first. */
  async keyIds(client = "alice"): Promise<string[]> {
    return (await this.hosts.on(client, "thsm key list | sort -k 5 | cut -c 1-32")).split("\n");
  }

  /** The command verifies the signature. */
  async expectSignature(key: string, client = "alice"): Promise<void> {
    await this.run(client, `thsm sign --key ${key} /etc/hostname >/dev/null`);
  }
}

function placeOf(who: string): [host: string, home: string, user: string] {
  const [host = "", user] = who.split("@").toReversed();
  return user === undefined ? [host, "/root", "root"] : [host, `/home/${user}`, user];
}

/** Declares a suite whose steps build on each other. Its last step fails if they have left out a command of a section. */
export function describeSite(title: string, define: (step: SiteStep) => void): void {
  needs(slow, bootableHosts(), installed("go")).describe(title, function () {
    this.timeout(1_800_000);
    let site: Site;
    before(async () => {
      site = new Site();
      await site.hosts.build();
    });
    after(() => site.hosts.close());
    const step: Step = procedure();
    define((name, body) => step(name, () => body(site)));
    step("have no thsm command that the steps above neither run nor skip", () => {
      expect(site.manual.omitted).to.deep.equal([]);
    });
  });
}

type SiteStep = (title: string, body: (site: Site) => Promise<void>) => void;
