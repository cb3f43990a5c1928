/** @module The production clusters that the releases stored keep working. Their PINs and keys are examples. */
import { existsSync } from "node:fs";
import { readFile, rename, writeFile } from "node:fs/promises";
import { expect } from "chai";
import { packageFolder } from "../../../src/base/package.js";
import {
  previous,
  previousBuild,
  releasesInGate,
  releasesWithRoster,
} from "../../released/releases.js";
import { eventually } from "../../support/eventually.js";
import { Machines } from "../../support/joined-cluster.js";
import { needs, releasedBuild, slow } from "../../support/needs.js";
import {
  expectSigning,
  allowLargeRequests,
  finishUpgrade,
  exportBackups,
  startAll,
  startStored,
  upgradeOn,
} from "./stored-cluster.js";
import { untilNoneRepublishes } from "./workstation.js";

for (const release of releasesWithRoster) {
  needs(!releasesInGate.includes(release) && slow).describe(
    `a cluster with a roster, created by release ${release} and run by the current release,`,
    function () {
      opens(this, release);
    },
  );
}

function opens(suite: Mocha.Suite, release: string): void {
  suite.timeout(300_000);
  let machines: Machines;
  const kept = (name: string): string => machines.at("kept", name);

  before(async () => {
    machines = new Machines();
    await startStored(machines, `${release}-roster`);
  });
  after(() => machines.root.close());

  it("signs with its keys, also after a refresh", async () => {
    await expectSigning(machines, "p384", "sha384");
    await machines.ok("key", "refresh", "p256");
    await expectSigning(machines, "p256", "sha256");
  });

  it("refuses to sign arbitrary data with guarded keys, locked keys and keys with signing limits", async () => {
    for (const key of ["ksk", "locked", "limited"]) {
      const { text } = await machines.thsm("sign", "--key", key, kept("message"));
      expect(text, key).to.include("ERR_REFUSED_BY_POLICY");
    }
  });

  async function holdCeremony(name: string): Promise<void> {
    const [dir, ksr, skr] = [kept(name), kept(`${name}.ksr`), kept(`${name}.skr`)];
    const zsk = (await readFile(kept("zsk"), "utf8")).trim();
    const now = Math.floor(Date.now() / 1000);
    const bundles = [now, now + 20 * 86_400].map(
      (time) => `;; KeySigningRequest 1.0 ${time}\nexample.com. 3600 DNSKEY 256 3 15 ${zsk}\n`,
    );
    await writeFile(ksr, `${bundles.join("")};; KeySigningRequest 1.0 generated at now\n`);
    await machines.ok("ceremony", "plan", ksr, "--sign", "ksk", "--dir", dir);
    for (const approver of ["a1", "a2"])
      await machines.ok("ceremony", "approve", dir, "--key", kept(approver), "--yes");
    await machines.ok("ceremony", "sign", dir, "-o", skr);
    expect(await readFile(skr, "utf8")).to.match(/RRSIG\s+DNSKEY 15/);
  }

  it("can hold a key ceremony with its guarded KSK", () => holdCeremony("next"));

  it("still has a valid certificate that its key was generated without a dealer", async () => {
    const trusted = ["--dnskey", kept("p256.dnskey"), "--cluster", machines.at("ns/cluster.toml")];
    await machines.ok("audit", "key", kept("p256.certificate"), ...trusted);
  });

  it("can adopt a further roster", async () => {
    const { text } = await machines.change("--token", "third=ns", "--wait", "0");
    await machines.approve(/^code: (.*)$/m.exec(text)?.[1] ?? expect.fail(text), ["n1", "n2"]);
    const file = `s1/cluster.roster-${/^roster (\d+):/m.exec(text)?.[1]}.json`;
    await eventually("the agent's copy", () => existsSync(machines.at(file)));
  });

  it("verifies and continues its archive", async () => {
    await machines.ok("audit", "verify", "--offline", machines.at("aud-state"));
    await machines.ok("audit", "archive", "--now");
    expect(existsSync(machines.at("aud-state/000002"))).to.equal(true);
  });

  it("has the features of a new cluster once thsm cluster upgrade is confirmed, and a clean audit log", async () => {
    const read = (file: string): Promise<string> => readFile(machines.at(file), "utf8");
    const agent = ["--config", machines.at("s1/agent.toml")];
    await machines.ok("agent", "set", "--retention", "365d", ...agent);
    await machines.edit("n2/node.toml", /(?<=^destroyDelayDays = ).*/m, "0");
    for (const flags of [[], ["--yes", "--dry-run"], ["--yes", "--skip", "destroyDelayDays"]]) {
      const isDone = release >= "0.7.0" && flags.includes("--skip");
      expect((await upgradeOn(machines, "n2", ...flags)).code).to.equal(isDone ? 0 : 3);
      expect(await read("n2/node.toml")).to.include("destroyDelayDays = 0");
    }
    await finishUpgrade(machines, true);
    await untilNoneRepublishes(machines);
    expect(await read("n2/node.toml")).to.include("destroyDelayDays = 7");
    const { nats } = JSON.parse(await read("admin/cluster.bundle")) as { nats: object };
    expect(nats).not.to.have.property("whenFull");
    if (release < "0.6.0") expect(nats).to.include({ retention: "365d" });
    expect(await read("s1/agent.toml")).to.not.include("evict");
    expect(await read("s1/server.conf")).to.match(/^ *sync_interval: always/m);
    await expectSigning(machines, "p256", "sha256");
    await expectSigning(machines, "p384", "sha384");
    expect(await machines.ok("audit", "verify")).to.match(/^0 findings/m);
  });

  if (release === "0.3.0") return;

  it("has backups that its custodians' keys open", () => exportBackups(machines));

  it("has a sealed node, which opens with its sealing key or its recovery passphrase", async () => {
    // A P-256 signature needs all three nodes.
    await expectSigning(machines, "p256", "sha256");
    const check = ["node", "seal", "--check", "--config", machines.at("n1/node.toml")];
    await machines.ok(...check);
    await rename(kept("sealing-key"), kept("removed"));
    try {
      const { code, text } = await machines.thsm(...check);
      expect(code, text).to.equal(2);
      await machines.ok(...check, "--recovery-source", kept("n1.recovery"));
    } finally {
      await rename(kept("removed"), kept("sealing-key"));
    }
  });

  needs(releasedBuild(previous.commit), release !== previous.version && slow).it(
    "keeps its guard and its sealed shares after a return to the previous release",
    async () => {
      await holdCeremony("upgraded");
      await machines.ok("key", "refresh", "p384");
      const restart = async (build: string): Promise<void> => {
        machines.build = build;
        await startAll(machines);
      };
      try {
        await restart(previousBuild);
        const { text } = await machines.thsm("sign", "--key", "ksk", kept("message"));
        expect(text).to.include("ERR_REFUSED_BY_POLICY");
        await holdCeremony("returned");
        await expectSigning(machines, "p384", "sha384");
        expect(await machines.ok("audit", "verify")).to.match(/^0 findings/m);
      } finally {
        await restart(packageFolder);
      }
    },
  );

  if (release >= "0.7.0") return;

  it("gives a new ECDSA key large requests once the nodes have approved that", () =>
    allowLargeRequests(machines));
}
