/** @module The shares that a node keeps for lack of proofs must not be erased by accident. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { Mailbox } from "../../src/identity/approvals/mailbox.js";
import { orderErasure } from "../../src/admin/console/erasures.js";
import { keyId } from "../keys/refreshed-key.js";
import { failure } from "../support/errors.js";

describe("old shares that a node keeps because the newer shares are not proven valid", () => {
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
