/** @module The doctor's check of `trash-delay`. Knot before 3.6 rejects that setting, so a script prints the export of Knot 3.6. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { checkOwnKnot } from "./own-knot.js";
import { DoctorRun } from "../../src/health/host/doctor-run.js";
import { isExecutable, tools } from "../../src/base/process/find-program.js";
import { need, needs } from "../support/needs.js";

const exported = `keystore:
  - id: "hsm"
    backend: "pkcs11"
    config: "pkcs11:token=dns;pin-source=/absent/pin /absent/libthsm-pkcs11.so"
policy:
  - id: "usual"
    keystore: "hsm"
  - id: "short"
    keystore: "hsm"
    trash-delay: "3600"
  - id: "files"
    trash-delay: "0"
  - id: "direct"
    keystore: "hsm"
    trash-delay: "0"
`;

const fromPath = need(!isExecutable(join(tools, "knotc")), "a Knot outside .tools/bin");

needs(fromPath).describe("a Knot policy that deletes keys without a trash-delay", () => {
  it("is reported by thsm doctor if the policy's keys are on the token, with finding codes that release 0.5.0 knows", async () => {
    const [dir, path] = [await mkdtemp(join(tmpdir(), "thsm-trash-")), process.env["PATH"]];
    const run = new DoctorRun();
    try {
      await writeFile(join(dir, "knotc"), '#!/bin/sh\ncat "$2"\n', { mode: 0o755 });
      await writeFile(join(dir, "knot.conf"), exported, { mode: 0o600 });
      process.env["PATH"] = `${dir}:${path}`;
      await checkOwnKnot(run.of("signer"), join(dir, "knot.conf"));
    } finally {
      process.env["PATH"] = path;
      await rm(dir, { recursive: true });
    }
    const found = run.warnings.filter(({ text }) => text.includes("trash-delay"));
    expect(found).to.have.length(1);
    expect(found[0]).to.include({ warning: "knot-setup", code: "SETTING_WRONG" });
    expect(found[0]?.text).to.include("policy direct ");
  });
});
