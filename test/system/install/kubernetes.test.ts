/** @module Runs the commands of the Kubernetes example without Kubernetes, on a world-writable volume like those of k3s and kind. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { chmod, mkdir, mkdtemp, readdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect } from "chai";
import { createCluster } from "../../../src/admin/cluster/create.js";
import { createIdentity } from "../../../src/cli/enroll.js";
import { packageFolder } from "../../../src/base/package.js";
import { programOf } from "../../support/agents.js";
import { eventually } from "../../support/eventually.js";
import { reservePort } from "../../support/ports.js";
import { run, succeed } from "../../support/run.js";

describe("the Kubernetes example", function () {
  this.timeout(120_000);
  let dir: string;
  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), "thsm-k8s-"));
  });
  afterEach(() => rm(dir, { recursive: true }));

  /** Prepares a pod's mounts below `dir` as the kubelet does, and returns its container's script. */
  async function preparePod(container: string): Promise<string> {
    const manifest = await readFile(join(packageFolder, "packaging/kubernetes/site.yaml"), "utf8");
    const pod = manifest.split("\n---\n").find((one) => one.includes(`- name: ${container}\n`))!;
    const [, init = "true"] = /initContainers:[^]*?command: \[(.*)\]/.exec(pod) ?? [];
    const [program, ...parameters] = init.replaceAll("/volume", "volume").split(", ");
    await succeed(program!, parameters, { cwd: dir });
    for (const [, subPath, mountPath] of pod.matchAll(/subPath: (\w+), mountPath: (\S+)/g)) {
      const [source, target] = [join(dir, "volume", subPath!), join(dir, mountPath!)];
      if (!existsSync(source)) await succeed("mkdir", ["-p", "-m777", source]);
      await mkdir(dirname(target), { recursive: true });
      await rename(source, target);
    }
    return /- -c\n +- (.*)/.exec(pod)![1]!.replaceAll("/etc/", `${dir}/etc/`);
  }

  async function joinNode(): Promise<void> {
    const pinSource = join(dir, "pin");
    await writeFile(pinSource, "48291673-59302784", { mode: 0o600 });
    const hosts = await Promise.all([
      createIdentity({
        role: "server",
        name: "s",
        out: join(dir, "etc/nats"),
        host: ["127.0.0.1"],
      }),
      createIdentity({ role: "node", name: "n1", out: join(dir, "etc/thsm") }),
      createIdentity({ role: "node", name: "n2", out: join(dir, "n2") }),
      createIdentity({ role: "client", name: "alice", out: join(dir, "alice"), pinSource }),
    ]);
    const { bundle, code } = await createCluster(
      hosts.map(({ publicPart }) => publicPart),
      {
        out: join(dir, "admin"),
        name: "test",
        token: [{ name: "dns", clients: ["alice"] }],
        port: await reservePort(),
        syncAlways: true,
      },
    );
    const flags = ["--dir", "etc/thsm", "--state", "var/lib/thsm", "--no-services", "--code", code];
    await succeed(process.execPath, [...programOf("thsm"), "join", bundle, ...flags], {
      cwd: dir,
    });
  }

  it("keeps a node from starting during maintenance, and starts the node afterwards", async () => {
    await preparePod("nats");
    const script = await preparePod("node");
    await joinNode();
    await writeFile(join(dir, "etc/thsm/hold"), "");
    const node = programOf("thsm-node");
    const args = ["-xc", script.replace("thsm-node", '"$0" "$@"'), process.execPath, ...node];
    const pod = spawn("bash", args, { stdio: ["ignore", "ignore", "pipe"] });
    const ended = once(pod, "exit");
    let log = "";
    pod.stderr.on("data", (data: Buffer) => (log += data.toString()));
    try {
      await eventually("the pod to wait", () => log.includes("+ sleep"));
      const accept = ["--config", join(dir, "etc/thsm/node.toml"), "--accept-history"];
      await succeed(process.execPath, [...node, ...accept]);
      await rm(join(dir, "etc/thsm/hold"));
      await eventually("the node to start", () => /cannot-connect-to-nats|ERR_/.test(log));
      expect(log).to.include("cannot-connect-to-nats");
    } finally {
      pod.kill("SIGKILL");
      await ended;
    }
  });

  it("creates no identity keys in a world-writable directory, which the node would refuse", async () => {
    await chmod(dir, 0o777);
    const command = ["enroll", "node", "n1", "--out", dir];
    const { text } = await run(process.execPath, [...programOf("thsm"), ...command]);
    expect(text).to.include("ERR_UNTRUSTED_FILE");
    expect(await readdir(dir)).to.deep.equal([]);
  });
});
