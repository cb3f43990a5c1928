/** @module A change that retires the only archiving auditor. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { TestCluster, thsmProgram } from "../../support/dev-cluster.js";
import { run } from "../../support/run.js";
import { procedure } from "../../support/steps.js";
import { clusterStatus } from "../../../src/health/index.js";

describe("a roster change that retires the only archiving auditor", function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  before(async () => {
    cluster = await TestCluster.start({ parties: 3, threshold: 2, daemon: false });
  });
  after(() => cluster.close());

  const status = () => clusterStatus(cluster.env["THSM_OPERATOR_CONFIG"] ?? "", { isQuick: true });
  const codes = async (): Promise<string[]> => (await status()).findings.map(({ code }) => code);
  const onTerminal = (flags: string, answer: string) => {
    const command = `"${process.execPath}" "${thsmProgram}" cluster change --dir ${cluster.dir} ${flags}`;
    return run("script", ["-qec", command, "/dev/null"], { input: `${answer}\n` });
  };
  const step = procedure();

  step("needs a confirmation on a terminal", async () => {
    const { text } = await onTerminal("--retire auditor", "no");
    expect(text).to.include("End archiving?").and.include("ERR_ABORTED");
    expect(existsSync(join(cluster.dir, "proposal.json"))).to.equal(false);
    const { streams = [], findings } = await status();
    expect(findings).to.deep.equal([]);
    expect(streams.filter(({ unarchived }) => unarchived)).to.have.length(3);
    for (const [flags, answer] of [
      ["", "yes"],
      ["--archiving ''", "no"],
    ] as const) {
      const proposed = await onTerminal(`--retire auditor --wait 0 ${flags}`, answer);
      expect(proposed.code, proposed.text).to.equal(0);
    }
  });

  step(
    "proceeds with a warning in a script, and thsm status warns until the operator confirms that archiving has ended",
    async () => {
      const change = ["cluster", "change", "--dir", cluster.dir];
      const { code, text } = await cluster.thsm(...change, "--retire", "auditor");
      expect(code, text).to.equal(0);
      expect(text).to.include("leaves no archiving auditor");
      expect(await codes()).to.include("archiving-ended");
      await cluster.thsmJson(...change, "--by-hand", "--archiving", "");
      expect(await codes()).not.to.include("archiving-ended");
    },
  );
});
