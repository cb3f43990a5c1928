/** @module Commands print a warning or a next step only if it applies to this cluster. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { stepsAfterRecovery } from "../../src/cli/cluster-recover.js";
import { ecdsaWarnings, notesOn } from "../../src/admin/key/views/new-key.js";
import {
  describeReceipts,
  resharingWarnings,
  warningsAfterDestruction,
} from "../../src/admin/key/views/changes.js";

describe("the warnings that thsm commands print", () => {
  it("state how many compromised nodes this cluster's P-256 keys tolerate, once for each threshold", () => {
    const key = (
      threshold: number,
      nodes: number,
    ): Parameters<typeof ecdsaWarnings>[0][number] => ({
      algorithm: "p256",
      threshold,
      parties: Array.from({ length: nodes }, (_, i) => `n${i + 1}`),
      mayBeStolen: (threshold - 1) / 2,
    });
    const warnings = ecdsaWarnings([key(3, 3), key(3, 3), key(5, 7)]);
    expect(warnings.slice(0, -1)).to.deep.equal([
      "A 3-of-3 P-256 key needs all 3 nodes to sign, and tolerates only 1 compromised node.",
      "A 5-of-7 P-256 key needs 5 of its 7 nodes to sign, and tolerates only 2 compromised nodes.",
    ]);
    expect(warnings.at(-1)).to.include("no external review");
    expect(ecdsaWarnings([{ ...key(3, 5), algorithm: "ed25519" }])).to.deep.equal([]);
  });

  it("mention the remaining copies of a key after its import, and do not mention old releases", () => {
    const dnskeys = [{ flags: 257, algorithm: 8, keyTag: 12_345 }];
    const text = notesOn({ dnskeys, copies: ["my key.pem"] }).join("\n");
    expect(text).to.include("tag 12345 as a KSK").and.include("shred -u 'my key.pem'");
    expect(text).not.to.include("0.1.0");
  });

  it("mention, when a key is destroyed, a backup or a second key with the same key pair only if one exists", () => {
    const own = { keyId: "a", publicKey: "A" };
    const unrelated = { keyId: "b", publicKey: "B" };
    expect(warningsAfterDestruction("a", [unrelated])).to.deep.equal([]);
    expect(warningsAfterDestruction("a", [own, own, unrelated])).to.deep.equal([
      "custodians can still restore this key: also destroy every copy of its backup",
    ]);
    const [, twin] = warningsAfterDestruction("a", [own, { keyId: "c", publicKey: "A" }]);
    expect(twin).to.include("key c is the same key pair");
  });

  it("advise wiping a replaced node's disk only when all new shares are confirmed", () => {
    for (const canLostReconstruct of [true, false]) {
      const receipts = { pending: ["n1"], lost: ["n2"], canLostReconstruct };
      expect(describeReceipts({ ...receipts, unconfirmed: [] })).to.include("wipe");
      expect(describeReceipts({ ...receipts, unconfirmed: ["n6"] })).not.to.include("wipe");
    }
  });

  it("precede the resharing of an imported RSA key only if it has no backup", () => {
    const key = { label: "ksk", algorithm: "rsa", isImported: true } as const;
    const backup = { hash: "", opening: 2, custodians: [], time: "" };
    expect(resharingWarnings([key], false).join()).to.include('"ksk" has no backup');
    expect(resharingWarnings([key], true).join()).not.to.include("backup");
    expect(
      resharingWarnings(
        [
          { ...key, backup },
          { ...key, isImported: false },
          { ...key, algorithm: "p256" },
        ],
        false,
      ),
    ).to.deep.equal([]);
  });

  it("do not mention systemd after the recovery of a development cluster", () => {
    const dir = mkdtempSync(join(tmpdir(), "thsm-warnings-"));
    try {
      expect(stepsAfterRecovery(dir).join()).to.match(/systemctl.*--accept-history/);
      mkdirSync(join(dir, "nodes"));
      expect(stepsAfterRecovery(dir).join(), "a member named nodes").to.include("systemctl");
      writeFileSync(join(dir, "pkcs11.conf"), "");
      const steps = stepsAfterRecovery(dir).join();
      expect(steps).to.match(/--accept-history.*thsm dev up/);
      expect(steps).not.to.include("systemctl");
    } finally {
      rmSync(dir, { recursive: true });
    }
  });
});
