import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { packageFolder } from "../../src/base/package.js";

/** A rename without a sync leaves an empty file after a power cut on XFS. */
const mayRename = {
  "identity/secret-file.ts": "writeFileDurably itself",
  "identity/roster-files.ts": "its synchronous twin",
  "identity/process-file.ts": "names a new file while it is locked",
  "identity/process-lock.ts": "a lock has no content that must last",
  "node/vault/key-store.ts": "takes a share's name away before erasing it",
  "node/vault/conversion.ts": "puts durable files in place",
  "node/storage/journal.ts": "moves damaged files aside",
  "agent/reloader.ts": "tests a durable draft before it installs it",
  "agent/replica/repair.ts": "moves directories aside, and syncs their parents",
  "audit/history/export.ts": "completes a large file that it has synced",
  "audit/archive/append.ts": "completes a directory that it has synced",
  "knot/report.ts": "a report does not count after a reboot",
  "knot/state.ts": "moves a damaged file aside",
  "admin/roster/change.ts": "moves a directory aside",
};

describe("the source code", () => {
  it("replaces files only with writeFileDurably", () => {
    const source = join(packageFolder, "src");
    const importsRename =
      /import \{[^}]*\brename(Sync)?\b[^}]*\} from "(node:fs|[./a-z]+process\/files)/;
    const renaming = readdirSync(source, { recursive: true, encoding: "utf8" }).filter(
      (file) =>
        file.endsWith(".ts") && importsRename.test(readFileSync(join(source, file), "utf8")),
    );
    expect(renaming).to.have.members(Object.keys(mayRename));
  });
});
