/** @module The deletion delay of a production cluster, through PKCS#11 and the command line. */
import { readdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import type { DestroyedKey } from "../../../src/client/index.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { procedure } from "../../support/steps.js";
import { until } from "../../support/until.js";
import { buildApplication } from "../../support/sign-loop.js";
import { withoutReceipts } from "../../support/history.js";

const nodes = ["n1", "n2", "n3"];
const dayMs = 86_400_000;

describe("a KSK on nodes with a deletion delay of seven days", function () {
  this.timeout(180_000);
  const step = procedure();
  let cluster: TestCluster;
  let keyId: string;

  const folderOf = (node: string, ...names: string[]): string =>
    join(cluster.dir, "nodes", node, ...names);
  before(async () => {
    cluster = await TestCluster.start({ parties: 3, threshold: 2, destroyDelayDays: 7 });
  });
  after(() => cluster.close());

  const sharesOf = async (id: string): Promise<number> => {
    const files = await Promise.all(nodes.map((node) => readdir(folderOf(node, "data/keys"))));
    return files.flat().filter((name) => name.startsWith(id)).length;
  };
  async function generate(label: string, ...flags: string[]): Promise<string> {
    const kind = ["--keypairgen", "--key-type", "rsa:1024", "--label", label];
    const made = await cluster.pkcs11Tool(...kind, ...flags);
    expect(made.code, made.text).to.equal(0);
    return (await cluster.thsmJson<{ keyId: string }>("key", "show", label)).keyId;
  }
  const destroy = async (label: string): Promise<string> =>
    (await cluster.pkcs11Tool("--delete-object", "--type", "privkey", "--label", label)).text;
  const signs = async (): Promise<boolean> => {
    const files = ["--input-file", folderOf("n1", "node.toml"), "--output-file", "/dev/null"];
    const how = ["--sign", "--mechanism", "SHA256-RSA-PKCS", "--id", "01", ...files];
    return (await cluster.pkcs11Tool(...how)).code === 0;
  };
  /** The nodes restart with the counter that they would have saved after running for so long. */
  async function runUntil(days: number): Promise<void> {
    for (const node of nodes) {
      await cluster.kill(node);
      await writeFile(folderOf(node, "data/erasures/counted"), String(days * dayMs));
    }
    await cluster.up();
  }

  step("stops signing when a program destroys it, and is revived six days later", async () => {
    keyId = await generate("ksk", "--id", "01");
    await destroy("ksk");
    expect(await signs()).to.equal(false);
    const [listed] = await cluster.thsmJson<DestroyedKey[]>("key", "list", "--destroyed");
    expect(listed).to.include({ keyId, isRevivable: true });
    expect(Date.parse(listed?.revivableUntil ?? "")).to.be.above(Date.now() + 6.9 * dayMs);
    await runUntil(6);
    const kept = await cluster.thsm("key", "keep", "ksk");
    expect(kept.code, kept.text).to.equal(0);
    await until("it signs again", signs);
  });

  step("is erased seven days after it is destroyed again, if nobody revives it", async () => {
    const { code, text } = await cluster.thsm("key", "destroy", "--wait", "ksk");
    expect(code, text).to.equal(0);
    expect(text).to.match(
      new RegExp(`You can revive the key at least until 20.* with: thsm key keep ${keyId}`),
    );
    expect(await sharesOf(keyId)).to.equal(3);
    await runUntil(13.001);
    await until("all shares are erased", async () => (await sharesOf(keyId)) === 0);
    const kept = await cluster.thsm("key", "keep", keyId);
    expect(kept.text).to.include("ERR_KEY_NOT_ACTIVE");
  });

  it("cannot be destroyed by a program if it is undestroyable, and then only administrators erase it", async () => {
    const program = await buildApplication(cluster, "undestroyable");
    const tried = await cluster.run(program, cluster.module, cluster.pin, "fixed");
    expect(tried.text).to.equal("prohibited\n");
    const { keyId: id } = await cluster.thsmJson<{ keyId: string }>("key", "show", "fixed");
    const { text } = await cluster.thsm("key", "destroy", "--wait", "fixed");
    expect(text).to.include("until their administrators erase them");
    const console = ["--config", folderOf("n1", "node.toml"), "node", "erase"];
    await until("n1 lists it", async () => (await cluster.thsm(...console)).text.includes(id));
    expect((await cluster.thsm(...console, id)).text).to.include("confirm with --yes");
    expect(await sharesOf(id)).to.equal(3);
    await cluster.thsm(...console, id, "--yes");
    await until("n1 has erased it", async () => (await sharesOf(id)) === 2);
    const { findings } = await cluster.thsmJson<{ findings: { code: string }[] }>(
      "audit",
      "verify",
    );
    expect(withoutReceipts(findings)).to.deep.equal([]);
  });
});
