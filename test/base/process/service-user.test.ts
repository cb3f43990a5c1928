/** @module Links in a service's directory do not lead root's commands to other files. */
import files, {
  chmod,
  chown,
  mkdir,
  mkdtemp,
  readdir,
  readFile,
  rm,
  symlink,
  writeFile,
} from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { Command } from "commander";
import { agentGroup } from "../../../src/cli/agent.js";
import { nodeGroup } from "../../../src/cli/node.js";
import { register } from "../../../src/cli/register.js";
import { reasonOf } from "../../../src/base/errors.js";
import { writeSecretFile } from "../../../src/identity/secret-file.js";
import { failure } from "../../support/errors.js";
import { needs, root } from "../../support/needs.js";
import { Mailbox } from "../../../src/identity/approvals/mailbox.js";

const nobody = 65_534;

describe("the protection against symlinks in a service user's directory", () => {
  let dir: string;
  const at = (path: string): string => join(dir, path);
  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), "thsm-service-"));
    await chmod(dir, 0o755);
    for (const name of ["service", "other"]) await mkdir(at(name), { mode: 0o700 });
    await writeFile(at("other/secret"), "precious");
    await writeFile(at("node.toml"), `dataDir = "${at("service")}"\n`, { mode: 0o644 });
  });
  afterEach(() => rm(dir, { recursive: true }));

  async function thsm(config: string, line: string): Promise<void> {
    const program = new Command().option("--config <file>");
    register(program, "node", nodeGroup);
    register(program, "agent", agentGroup);
    await program.parseAsync(["--config", at(config), ...line.split(" ")], { from: "user" });
  }

  it("erases the temporary file of a failed write, but not the target of a symlink in that file's place", async () => {
    const { rename } = files;
    files.rename = async (draft) => {
      await rename(draft, at("moved"));
      await symlink(at("other/secret"), draft);
      throw new Error("no rename");
    };
    syncBuiltinESMExports();
    const outcome = await writeSecretFile(at("service/file"), "new").catch(reasonOf);
    files.rename = rename;
    syncBuiltinESMExports();
    expect(outcome).to.equal("no rename");
    expect(await readFile(at("other/secret"), "utf8")).to.equal("precious");
    expect(await readFile(at("moved"))).to.deep.equal(Buffer.alloc(3));
    expect(await readdir(at("service"))).to.deep.equal([]);
  });

  needs(root).it(
    "keeps root's command from being redirected to another node's console",
    async () => {
      const redeals = await new Mailbox(at("other"), "redeal").open();
      await redeals.show({ version: 1, node: "n2", fingerprint: "", redeals: [] });
      await (await new Mailbox(at("other"), "erasure").open()).show({ shares: [] });
      for (const name of ["console", "erasures"])
        await symlink(at(`other/${name}`), at(`service/${name}`));
      await chown(at("service"), nobody, nobody);
      for (const line of [
        "approve --code 00 --confirm",
        "reject 00",
        "erase 00 --yes",
        "keep 00",
      ]) {
        const { cause } = await failure(thsm("node.toml", `node ${line}`), "ERR_INVALID_CONFIG");
        expect(cause, line).to.include({ code: "EACCES" });
      }
    },
  );

  needs(root).it("keeps thsm agent set from being redirected to root's files", async () => {
    await symlink(at("other/secret"), at("service/agent.toml"));
    await chown(at("service"), nobody, nobody);
    const { cause } = await failure(
      thsm("service/agent.toml", "agent set --lock"),
      "ERR_INVALID_CONFIG",
    );
    expect(cause).to.include({ code: "EACCES" });
  });

  needs(root).it("refuses the directory if another user's configuration names it", async () => {
    await chown(at("service"), nobody, nobody);
    await chown(at("node.toml"), nobody - 1, nobody - 1);
    await failure(thsm("node.toml", "node reject 00"), "ERR_UNTRUSTED_FILE");
  });
});
