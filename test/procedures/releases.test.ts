import { expect } from "chai";
import type { MachineStatus } from "../../src/diagnosis/cluster/types.js";
import { machinesBefore, requireUpgraded } from "../../src/procedures/roster/releases.js";
import { failure } from "../support/errors.js";

const [old, current] = ["0.4.0-g44908671", "0.10.0"];

describe("the check of the machines' releases before a cluster first restricts who may deal", () => {
  it("fails if a machine still runs an older release, even if a newer release is installed there", async () => {
    const machines: MachineStatus[] = [
      { name: "s1", role: "server", state: "unknown" },
      { name: "n1", role: "node", state: "reporting", software: current },
      { name: "alice", role: "client", state: "reporting", software: old },
    ];
    const nodes = [{ node: "n1", alive: true, software: old }];
    const status = { machines, nodes, agents: [{ server: "s1", software: old }] };
    const { message } = await failure(
      () => requireUpgraded("0.5.0", "it", status, []),
      "ERR_CONFLICT",
    );
    expect(message).to.include("s1, n1, alice");
    expect(machinesBefore("0.5.0", status, ["s1", "n1", "alice"]).older).to.deep.equal([]);
  });

  it("lists the machines that have never reported their release, or last reported an older release", () => {
    const machines: MachineStatus[] = [
      { name: "alice", role: "client", state: "offline", software: current },
      { name: "bob", role: "client", state: "offline", software: old },
      { name: "aud", role: "auditor", state: "unknown" },
    ];
    expect(machinesBefore("0.5.0", { machines, nodes: [] }, []).unknown).to.deep.equal([
      "bob",
      "aud",
    ]);
  });
});
