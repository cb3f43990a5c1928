import { join } from "node:path";
import { describeHosts, describeStep } from "../../src/deployment/feature-state.js";
import { features } from "../../src/deployment/features.js";
import { packageFolder } from "../../src/package.js";
import { expectTables, tableOf } from "./tables.js";

describe("docs/reference/compatibility.md", () => {
  it("lists every feature that thsm cluster upgrade turns on", async () => {
    const rows = features
      .filter(({ steps }) => steps.length > 0)
      .map(({ name, release, endsReturnIf, effect, weakens, steps }) => [
        `\`${name}\``,
        endsReturnIf ? `${release}, if ${endsReturnIf}` : release,
        weakens ? `${effect}; **but ${weakens}**` : effect,
        steps.map((step) => `On ${describeHosts(step.on)}, ${describeStep(step, "`")}.`).join(" "),
      ]);
    await expectTables(join(packageFolder, "docs/reference/compatibility.md"), {
      features: tableOf(["Feature", "Earliest release afterwards", "Effect", "Steps"], rows),
    });
  });
});
