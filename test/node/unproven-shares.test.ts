/** @module The shares that a node keeps for lack of proofs must neither fill its disk nor be erased by accident. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { Mailbox } from "../../src/approvals/mailbox.js";
import { silentLogger } from "../../src/log.js";
import { whyNotAdmitted } from "../../src/node/keys/admission.js";
import { KeyDirectory } from "../../src/node/keys/key-directory.js";
import { IgnoredMessages } from "../../src/node/monitoring/ignored.js";
import { orderErasure } from "../../src/procedures/console/erasures.js";
import { cluster } from "../keys/members.js";
import { keyId, refreshedKey } from "../keys/refreshed-key.js";
import { failure } from "../support/errors.js";

function refusalAfter(refreshes: number): string | undefined {
  const ignored = new IgnoredMessages(silentLogger);
  const directory = new KeyDirectory({ cluster, node: "n1", ignored, onChange() {} });
  for (const message of refreshedKey(refreshes))
    if (!Buffer.from(message.payload).includes("refreshed-erased")) directory.apply(message);
  const store = { has: () => true, hasShareOf: () => true };
  const own = {
    node: "n1",
    cluster,
    store,
    guardChecks: { whyForbidden: () => undefined },
    now: Date.now,
  };
  const change = {
    kind: "refresh",
    request: { client: "alice", expires: new Date().toISOString() },
  };
  return whyNotAdmitted(own, change as never, directory.find(keyId)!);
}

describe("old shares that a node keeps because the newer shares are not proven valid", () => {
  it("make the node refuse another refresh without proofs once it keeps 16 old shares", () => {
    expect(refusalAfter(15)).to.equal(undefined);
    expect(refusalAfter(16)).to.include("add [keys]");
  });

  it("are left out of an erasure order for the key's other shares, and an order for them alone warns and needs confirmation", async () => {
    const dataDir = await mkdtemp(join(tmpdir(), "thsm-unproven-"));
    try {
      const site = { dataDir, configDir: dataDir };
      const mailbox = await new Mailbox(dataDir, "erasure").open();
      const unproven = { key: keyId, dealing: "a", id: "a", cause: "unproven" } as const;
      await mailbox.show({
        shares: [unproven, { ...unproven, dealing: "b", cause: "unrecorded" }],
      });
      expect((await orderErasure(site, keyId, "erase")).screen)
        .to.include(keyId)
        .and.not.include("DO NOT ERASE");
      expect((await orderErasure(site, keyId, "keep")).screen).to.include("DO NOT ERASE");
      await mailbox.show({ shares: [unproven] });
      await failure(orderErasure(site, keyId, "erase", true), "ERR_REFUSED_BY_POLICY");
      expect((await orderErasure(site, keyId, "erase")).screen).to.include("DO NOT ERASE");
    } finally {
      await rm(dataDir, { recursive: true });
    }
  });
});
