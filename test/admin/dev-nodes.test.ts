import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { stringify } from "smol-toml";
import { stopNode } from "../../src/admin/dev/cluster.js";
import { failure } from "../support/errors.js";
import { rosterFile } from "../support/rosters.js";

describe("the thsm dev commands for nodes", () => {
  it("recognise a newly joined node even before the agent has stored the roster that adds the node", async () => {
    const dir = await mkdtemp(join(tmpdir(), "thsm-dev-nodes-"));
    try {
      for (const folder of ["nats", "nodes/n8"])
        await mkdir(join(dir, folder), { recursive: true });
      await writeFile(join(dir, "nats/cluster.toml"), stringify(rosterFile), { mode: 0o600 });
      const { message } = await failure(stopNode(dir, "n8"), "ERR_INVALID_ARGUMENT");
      expect(message).to.include("there is no node n8");
      await writeFile(join(dir, "nodes/n8/node.toml"), "");
      expect(await stopNode(dir, "n8")).to.equal(false);
    } finally {
      await rm(dir, { recursive: true });
    }
  });
});
