/** @module Every file that says whom to trust and where to connect: nobody reads one that somebody else can write. */
import { once } from "node:events";
import { expect } from "chai";
import { chmodSync, chownSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { openHistory } from "../../src/audit/auditor.js";
import { readClientConfig } from "../../src/client/config.js";
import { openMember } from "../../src/streams/members/member.js";
import { HsmError } from "../../src/base/errors.js";
import { readCluster } from "../../src/identity/cluster.js";
import { readSettings } from "../../src/identity/settings-file.js";
import { requireSecretFiles } from "../../src/identity/secret-file.js";
import { readNodeConfig } from "../../src/node/config.js";
import { readDaemonConfig } from "../../src/pkcs11-bridge/config.js";
import { rejection } from "../support/errors.js";
import { needs, root } from "../support/needs.js";

const self = process.geteuid?.() ?? 0;
const nobody = 65534;

const readers: Readonly<Record<string, (path: string) => Promise<unknown>>> = {
  "client.toml": readClientConfig,
  "cluster.toml": readCluster,
  "node.toml": readNodeConfig,
  "pkcs11d.toml": readDaemonConfig,
  "auditor.toml": (configFile) => openHistory({ configFile }),
  "operator.toml": openMember,
};

describe("a file with settings", () => {
  let above: string;
  let path: string;

  beforeEach(() => {
    above = mkdtempSync(join(tmpdir(), "thsm-settings-"));
    mkdirSync(join(above, "etc"));
    path = join(above, "etc/file.toml");
    writeFileSync(path, "version = 1\n", { mode: 0o644 });
    chmodSync(path, 0o644);
  });
  afterEach(() => rmSync(above, { recursive: true }));

  for (const [name, read] of Object.entries(readers)) {
    it(`is refused when everybody can write it: ${name}`, async () => {
      expect((await rejection(read(path), HsmError)).code).to.equal("ERR_INVALID_CONFIG");
      chmodSync(path, 0o646);
      const { code, message } = await rejection(read(path), HsmError);
      expect(code).to.equal("ERR_UNTRUSTED_FILE");
      expect(message).to.equal(`${path} is world-writable; run: chmod go-w ${path}`);
    });
  }

  it("is refused if any user can replace it or a parent directory", async () => {
    for (const directory of [dirname(path), above]) {
      chmodSync(directory, 0o777);
      const { code, message } = await rejection(readSettings(path), HsmError);
      expect(code).to.equal("ERR_UNTRUSTED_FILE");
      expect(message).to.contain(`run: chmod o-w ${directory}`);
      // As in /tmp: nobody can replace what is another's.
      chmodSync(directory, 0o1777);
      await readSettings(path);
      chmodSync(directory, 0o755);
    }
  });

  it("may have a retired setting, but no unknown one", async () => {
    const own = 'version = 1\nname = "n1"\ncluster = "c"\nloginFile = "l"\ndataDir = "d"\n';
    writeFileSync(path, `${own}multiKeyRequests = false\nrequireConstantTime = false\n`);
    await readNodeConfig(path);
    writeFileSync(path, `${own}multiKeyRequest = false\n`);
    expect((await rejection(readNodeConfig(path), HsmError)).message).to.include("multiKeyRequest");
  });

  it("that lacks a setting gives an error with the file's name and the setting", async () => {
    writeFileSync(path, "version = 1\n");
    const { message } = await rejection(readClientConfig(path), HsmError);
    expect(message).to.contain(`${path}: `).and.to.contain("cluster is missing");
    expect(message).not.to.contain("must");
  });

  it("may be writable by its owner's own group, as umask 002 makes it", async () => {
    chmodSync(path, 0o664);
    await readSettings(path);
  });

  // Only root can give a file away.
  needs(root).it(
    "is refused when it belongs to somebody else, and warned of when others are in its group",
    async () => {
      chmodSync(above, 0o755);
      const refusal = async (
        owner: number,
        read = (): Promise<unknown> => readSettings(path),
      ): Promise<string> => {
        chownSync(path, owner, owner);
        process.seteuid?.(nobody);
        const refused = rejection(read(), HsmError);
        return (await refused.finally(() => process.seteuid?.(0))).message;
      };
      // A service would not start without its file.
      expect(await refusal(1))
        .to.include("run this command as root")
        .and.not.include("chown");
      expect(await refusal(23_456)).to.equal(
        `${path} belongs to another user (uid 23456), who can modify it; if it is meant for that user, run this command as root, otherwise run: chown ${nobody} ${path}`,
      );
      chmodSync(path, 0o600);
      expect(await refusal(1, () => requireSecretFiles([path])))
        .to.include("runuser")
        .and.not.include("chown");
      // Debian's nogroup: nobody and others have it as their first group.
      chownSync(path, self, nobody);
      chmodSync(path, 0o664);
      const [[warning]] = await Promise.all([once(process, "warning"), readSettings(path)]);
      expect(String(warning)).to.contain(`run: chmod g-w ${path}`);
    },
  );
});
