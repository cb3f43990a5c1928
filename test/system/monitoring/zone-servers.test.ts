/** @module The check of a zone on its way from a file through a real signer and a secondary, with its parent. */
import { expect } from "chai";
import type { ZoneSettings } from "../../../src/health/host/zones/watched-zones.js";
import { reservePort } from "../../support/ports.js";
import { procedure } from "../../support/steps.js";
import { ZoneLab, zoneFile } from "./zone-lab.js";

describe("the health check of a zone with a signer, a secondary and a parent", function () {
  this.timeout(120_000);
  const step = procedure();
  let lab: ZoneLab, port: number, secondary: string, resolver: string;
  let serial = 1;
  const check = async (more: ZoneSettings = {}): Promise<string | undefined> =>
    (
      await lab.check(
        Object.assign(
          { zones: ["a.test"], secondaries: [secondary], resolver, maxLag: "0s" },
          more,
        ),
      )
    )["a.test"];
  const knotc = (command: string): Promise<string> =>
    lab.shell(`knotc -c signer.conf -b ${command} a.test`);
  const keymgr = (command: string): Promise<string> =>
    lab.shell(`keymgr -c signer.conf a.test ${command}`);
  const transfer = (): Promise<string> =>
    lab.shell("knotc -c secondary.conf -b zone-retransfer a.test");

  async function delegate(isSigned: boolean, ns = "a NS ns.invalid."): Promise<void> {
    await lab.put("test.zone", zoneFile(++serial, ns, isSigned ? await keymgr("ds") : ""));
    await lab.start("parent", resolver, "zone:\n  - domain: test");
  }

  before(async () => {
    [lab, port] = [new ZoneLab(), await reservePort()];
    [secondary, resolver] = [
      `127.0.0.1@${await reservePort()}`,
      `127.0.0.1@${await reservePort()}`,
    ];
    await lab.put("a.test.zone", zoneFile(1));
    // The first address belongs to another host, and the access list refuses the second.
    await lab.start(
      "signer",
      `192.0.2.53@${port}, 127.0.0.1@${port}, 127.0.0.3@${port}`,
      `zone:\n  - domain: a.test\n    dnssec-signing: on\n    dnssec-policy: p\n    acl: all\n    module: mod-queryacl/own
    zonefile-load: difference-no-serial\n    journal-content: all`,
      "policy:\n  - id: p\n    manual: on\nacl:\n  - id: all\n    action: [transfer, notify]\nmod-queryacl:\n  - id: own\n    interface: 127.0.0.3",
    );
    await keymgr("generate ksk=yes");
    await keymgr("generate >zsk");
    await knotc("zone-reload");
    await delegate(true);
  });
  after(() => lab?.close());

  step(
    "finds the address at which the signer answers, and reports the zone as unchecked until the secondary answers",
    async () => {
      expect(await check()).to.equal("secondary-unchecked");
      expect(lab.saved[0]?.server).to.equal(`127.0.0.3@${port}`);
      expect(await check({ shadow: ["a.test"] })).to.equal("valid");
      await lab.start(
        "secondary",
        secondary,
        "zone:\n  - domain: a.test\n    zonefile-load: none\n    master: signer",
        `remote:\n  - id: signer\n    address: 127.0.0.3@${port}`,
      );
      await transfer();
      expect(await check()).to.equal("valid");
    },
  );

  step(
    "reports the zone as valid while transfers are paused, until the secondary has lagged for too long",
    async () => {
      await knotc("zone-xfr-freeze");
      expect(await check()).to.equal("valid");
      await knotc("zone-sign");
      expect([await check({ maxLag: "1h" }), await check()]).to.deep.equal([
        "valid",
        "secondary-behind",
      ]);
      await knotc("zone-xfr-thaw");
      await transfer();
      expect(await check()).to.equal("valid");
    },
  );

  step(
    "reports old data after Knot has rejected a zone file, until the command that thsm doctor advises loads a correct file",
    async () => {
      await lab.put("a.test.zone", zoneFile(1, "broken NS"));
      await knotc("zone-reload a.test || true");
      expect(await check()).to.equal("load-failed");
      await knotc("zone-sign");
      await transfer();
      expect(await check()).to.equal("load-failed");
      await lab.put("a.test.zone", zoneFile(1));
      await lab.shell(lab.run.findings[0]!.command);
      await transfer();
      expect(await check()).to.equal("valid");
    },
  );

  step(
    "fails if the parent has no DS record, unless the configuration declares that as intended",
    async () => {
      await delegate(false);
      expect([await check(), await check({ insecure: ["a.test"] })]).to.deep.equal([
        "ds-gone",
        "valid",
      ]);
      await delegate(true);
      expect(await check()).to.equal("valid");
    },
  );

  step(
    "warns if the parent delegates the zone to other servers, and fails without a delegation",
    async () => {
      await delegate(true, "a NS other.invalid.");
      expect(await check()).to.equal("delegation-differs");
      await delegate(false, "");
      expect(await check({ insecure: ["a.test"] })).to.equal("unresolved");
      await delegate(true);
      expect(await check()).to.equal("valid");
    },
  );

  step("ignores a stray NOTIFY, but reports a failure to sign", async () => {
    await lab.shell(`kdig +tcp +time=20 @127.0.0.3 -p ${port} a.test NOTIFY`);
    await keymgr("set $(cat zsk) retire=+0");
    await knotc("zone-keys-load a.test || true");
    expect(await check()).to.equal("signing-failed");
    await keymgr("set $(cat zsk) retire=0");
    await knotc("zone-keys-load");
    await transfer();
    expect(await check()).to.equal("valid");
  });

  step(
    "fails if the ZSK is replaced without a rollover, and recovers when both the old and the new ZSK sign",
    async () => {
      await keymgr("generate");
      await keymgr("set $(cat zsk) retire=+0 remove=+0");
      await knotc("zone-keys-load");
      expect(await check()).to.equal("keys-differ");
      await transfer();
      expect(await check()).to.equal("too-fast");
      await keymgr("set $(cat zsk) retire=0 remove=0");
      await knotc("zone-keys-load");
      await transfer();
      expect(await check()).to.equal("recovering");
    },
  );

  step("fails when the secondary stops, and when the signer stops", async () => {
    await lab.stop("secondary");
    expect(await check()).to.equal("unpublished");
    await lab.stop("signer");
    expect(await check()).to.equal("no-answer");
  });
});
