/** @module The backup of a key that only a quorum has generated takes the place of its spare share. */
import { appendFile, mkdir, readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { readRequest } from "../../../src/custodians/restore-request.js";
import { createCustodians } from "../../support/custodians.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { addNodes, destroyNode, startServing } from "../../support/new-nodes.js";
import { until } from "../../support/until.js";

describe("keys that three of five nodes have generated", function () {
  this.timeout(600_000);
  const people = ["anna", "bert"];
  let scratch: TestCluster;
  let cluster: TestCluster;
  after(() => Promise.all([cluster?.close(), scratch?.close()]));

  it("are restored from their backups after the loss of a holder", async () => {
    scratch = new TestCluster();
    cluster = await TestCluster.start({
      custodians: await createCustodians(scratch, people),
      prepare: ({ dir }) => appendFile(join(dir, "client/client.toml"), "\nenrollmentMs = 10000\n"),
    });
    for (const node of ["n2", "n4"]) await cluster.kill(node);
    const client = await cluster.client();
    const keys = await Promise.all([
      client.generateKey({ token: "dns", label: "ed25519", algorithm: "ed25519" }),
      client.generateKey({ token: "dns", label: "p256", algorithm: "p256" }),
      client.generateKey({ token: "dns", label: "rsa", modulusBits: 1024 }),
    ]).finally(() => client.close());
    for (const { lacking } of keys) expect(lacking).to.deep.equal(["n2", "n4"]);
    for (const node of ["n2", "n4"]) await startServing(cluster, node);
    await destroyNode(cluster, "n1");
    await addNodes(cluster, ["n6"], ["n1"]);

    const exchange = scratch.path("exchange");
    await mkdir(exchange);
    let screen = "";
    const restore = [
      "backup",
      "restore",
      "--all",
      "--exchange",
      exchange,
      join(cluster.dir, "client/backup"),
    ];
    const restoring = cluster.thsmOnScreen((text) => (screen += text), ...restore);
    await Promise.race([
      restoring.then(({ text }) => expect.fail(text)),
      until("there is a request", () => /^ *fingerprint \S/m.test(screen)),
    ]);
    const file = join(
      exchange,
      (await readdir(exchange)).find((one) => one.endsWith(".request"))!,
    );
    const approve = ["approve", "--fingerprint", readRequest(await readFile(file)).fingerprint];
    for (const name of people) {
      const [key, code] = [
        scratch.path(`custodians/${name}.custodian.key`),
        scratch.path(`${name}.code`),
      ];
      await cluster.thsmJson(
        "custodian",
        ...approve,
        "--key",
        key,
        "--passphrase-source",
        code,
        file,
      );
    }
    expect((await restoring).code, screen).to.equal(0);

    for (const node of ["n3", "n5"]) await cluster.kill(node);
    for (const { keyId } of keys) {
      const { code, text } = await cluster.thsm(
        "sign",
        "--key",
        keyId,
        join(cluster.dir, "plan.toml"),
      );
      expect(code, text).to.equal(0);
    }
  });
});
