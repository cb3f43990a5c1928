/** @module Files are recognised by their content. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { expect } from "chai";
import { findConfigFiles } from "../../src/health/host/config-files.js";
import { DoctorRun } from "../../src/health/host/doctor-run.js";
import { backupFiles } from "../../src/admin/backup/backups.js";
import { succeed } from "../support/run.js";

describe("a file with an unusual name", () => {
  let dir: string;
  beforeEach(() => (dir = mkdtempSync(join(tmpdir(), "thsm-file-content-"))));
  afterEach(() => rmSync(dir, { recursive: true }));

  it("is recognised as a key backup by its content, unless it is a .tmp or .old file, a restore request or a named pipe", async () => {
    const backup = JSON.stringify({ version: 1, type: "thsm-key-backup" }, undefined, 1);
    for (const [name, content] of Object.entries({
      "a.backup": "damaged",
      "b.backup.txt": backup,
      "c.BAC": Buffer.from(`\ufeff${backup}`, "utf16le"),
      "d.backup.0a.tmp": backup,
      "d.backup.old": backup,
      "e.request": JSON.stringify({ type: "thsm-restore-request", restores: [{ backup }] }),
    }))
      writeFileSync(join(dir, name), content);
    mkdirSync(join(dir, "folder"));
    await succeed("mkfifo", [join(dir, "pipe")]);
    const remarks: string[] = [];
    const found = (await backupFiles([dir], (text) => remarks.push(text))).map((path) =>
      basename(path),
    );
    for (const name of ["d.backup.0a.tmp", "d.backup.old", "e.request", "folder", "pipe"])
      expect(remarks.join()).to.include(name);
    expect(found).to.deep.equal(["a.backup", "b.backup.txt", "c.BAC"]);
  });

  it("is recognised by thsm doctor as Knot's configuration by its content", async () => {
    const path = join(dir, "knot.yaml");
    writeFileSync(path, "keystore:\n  - id: hsm\n");
    expect(await findConfigFiles(new DoctorRun(), [path])).to.deep.equal([{ kind: "knot", path }]);
  });
});
