/** @module The production clusters that the releases stored keep working. Their PINs and keys are examples. */
import { existsSync } from "node:fs";
import { readFile, rename, writeFile } from "node:fs/promises";
import { expect } from "chai";
import { packageFolder } from "../../../src/package.js";
import {
  previous,
  previousBuild,
  releasesInGate,
  releasesWithRoster,
} from "../../released/releases.js";
import { eventually } from "../../support/eventually.js";
import { Machines } from "../../support/joined-cluster.js";
import { needs, releasedBuild, slow } from "../../support/needs.js";
import { convert, streamsThat, withWorkstation } from "./conversion.js";
import { expectSigning, nodes, startStored } from "./stored-cluster.js";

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
    await startStored(machines, release);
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
      await machines.ok("approver", "approve", dir, "--key", kept(approver), "--yes");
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
    await eventually("the agent's copy", () => existsSync(machines.at("s1/cluster.roster-3.json")));
  });

  it("verifies and continues its archive", async () => {
    await machines.ok("audit", "verify", "--offline", machines.at("aud-state"));
    await machines.ok("audit", "archive", "--now");
    expect(existsSync(machines.at("aud-state/000002"))).to.equal(true);
  });

  if (release === "0.3.0") {
    it("turns NATS republishing off for its streams, turns it on again on request, and can turn eviction on", async () => {
      await convert(machines, ["s1"]);
      await machines.ok("agent", "set", "--republish", "--config", machines.at("s1/agent.toml"));
      await withWorkstation(machines, (connection) =>
        eventually(
          "streams that republish",
          async () => (await streamsThat(connection, (one) => one.republish)).length === 3,
          60_000,
        ),
      );
      const doctor = await machines.thsm("doctor", "--config", machines.at("aud/auditor.toml"));
      expect(doctor.text).to.include("note: the streams still republish");
    });
    return;
  }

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
        await machines.start("s1");
        await Promise.all(nodes.map((name) => machines.start(name)));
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
}
