/** @module `thsm cluster bundle` writes a current bundle, and `thsm cluster rebuild` sets up a new workstation from one. */
import { describeResult } from "../admin/roster/change.js";
import { rebuildWorkstation, refreshBundle } from "../admin/roster/rebuild.js";
import { actingOnWorkstation, workstationFlag } from "./workstation-flag.js";
import { command, type Row } from "./row.js";

export const clusterBundle: Row = command({
  description: "write a bundle with the newest roster and new certificates, and change nothing",
  args: {
    "[public...]":
      "the line, NAME.public.toml or cluster.bundle of a member whose certificate request the workstation lacks",
  },
  flags: {
    "--for <name>": "the bundle comes from this member, and replaces its certificate request",
    "--dir <dir>": workstationFlag,
  },
  help: `
Run this on the admin workstation if a host's certificate has expired, or if a
host lacks a roster. Then run 'thsm join' on that host.`,
  async run(flags) {
    const value = await refreshBundle(actingOnWorkstation(flags.dir), flags.public, flags.for);
    return { value, text: describeResult(value) };
  },
});

export const clusterRebuild: Row = command({
  description: "replace a lost or compromised admin workstation",
  args: {
    "<public...>":
      "any host's cluster.bundle; then the line or NAME.public.toml of members and servers that joined after that host",
  },
  flags: {
    "--cluster <file>": {
      help: "a copy of any host's cluster.toml, with its cluster.roster-*.json beside it (required)",
      required: true,
    },
    "--out <dir>": {
      help: "the new cluster directory; must be empty or not exist (required)",
      required: true,
    },
  },
  help: `
The command creates new CAs, a new provisioner and a new operator, and retires
the old workstation's operator in a change by hand. Every machine must then run
'thsm join', and signing stops meanwhile.

The roster in --cluster decides who is a member. Add a member whose certificate
request is missing with 'thsm cluster bundle', or retire it. See
docs/operate/members.md.

Example:
  thsm cluster rebuild --out ./cluster --cluster n1/cluster.toml \\
    n1/cluster.bundle`,
  async run(flags) {
    const value = await rebuildWorkstation(flags.out, flags.cluster, flags.public);
    return { value, text: describeResult(value) };
  },
});
