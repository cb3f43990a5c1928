/** @module The changes of NATS servers that `thsm cluster change` and `thsm join` refuse. No NATS server runs. */
import { once } from "node:events";
import { mkdir, mkdtemp, readFile, rename, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { agentFiles, readAgentConfig } from "../../src/deployment/agent-config.js";
import { parseBundle, type Bundle } from "../../src/deployment/bundle.js";
import type { HostRole } from "../../src/deployment/layouts.js";
import { partLine, readPart, type PublicPart } from "../../src/deployment/public-part.js";
import { copiedMark, streamFolder } from "../../src/deployment/server-store.js";
import {
  openWorkstation,
  saveWorkstation,
  type Workstation,
} from "../../src/deployment/workstation.js";
import { createCluster } from "../../src/admin/cluster/create.js";
import { freePort } from "../../src/admin/dev/free-port.js";
import { existingIdentity, generateIdentity } from "../../src/admin/join/identity.js";
import { findHosts } from "../../src/admin/join/host.js";
import { install } from "../../src/admin/join/install.js";
import { review } from "../../src/admin/join/review.js";
import { changeRoster } from "../../src/admin/roster/change.js";
import { planForServers, requireAllServers } from "../../src/admin/roster/servers.js";
import { failure } from "../support/errors.js";

describe("a change of the NATS servers", function () {
  this.timeout(120_000);
  let dir: string,
    network: string,
    admin: Workstation,
    single: Bundle,
    grown: Bundle,
    unaware: Bundle,
    s1: PublicPart,
    s2: PublicPart,
    s3: PublicPart;
  const at = (...names: string[]): string => join(dir, ...names);
  const conf = (name: string): Promise<string> => readFile(at(name, "server.conf"), "utf8");
  const moved = (part: PublicPart, host: string): PublicPart =>
    Object.assign({}, part, { hosts: [host] });
  const refusal = async (
    work: Promise<unknown> | (() => unknown),
    code: "ERR_CONFLICT" | "ERR_INVALID_ARGUMENT" = "ERR_INVALID_ARGUMENT",
  ) => (await failure(work, code)).message;

  async function enroll(role: HostRole, name: string, host?: number): Promise<PublicPart> {
    const flags = { role, name, out: at(name), ...(host && { host: [`${network}.${host}`] }) };
    const pin = () => Promise.resolve("48291673-59302784");
    return await readPart(
      ((await existingIdentity(flags)) ?? (await generateIdentity(flags, pin))).publicPart,
    );
  }

  async function bundleOf(workstation: Workstation): Promise<Bundle> {
    const { bundle } = await saveWorkstation(workstation);
    return parseBundle(await readFile(bundle, "utf8"), bundle);
  }

  const reviewOn = async (name: string, bundle: Bundle) =>
    await review((await findHosts(at(name)))[0]!, bundle, {});

  /** `reviewed` takes the place of a review that needs running servers. */
  async function joinOn(
    name: string,
    bundle: Bundle,
    reviewed = reviewOn(name, bundle),
  ): Promise<void> {
    await install((await findHosts(at(name)))[0]!, bundle, await reviewed, {
      wait: 0,
      state: at(`${name}-state`),
    });
  }

  before(async () => {
    dir = await mkdtemp(join(tmpdir(), "thsm-servers-"));
    const port = await freePort();
    network = `127.${port >> 8}.${port & 255}`;
    [s1, s2, s3] = [
      await enroll("server", "s1", 1),
      await enroll("server", "s2", 2),
      await enroll("server", "s3", 3),
    ];
    const members = await Promise.all([
      ...["n1", "n2", "n3"].map((name) => enroll("node", name)),
      enroll("client", "alice"),
    ]);
    const token = [{ name: "dns", clients: ["alice"] }];
    await createCluster([s1, ...members].map(partLine), {
      out: at("admin"),
      name: "zones",
      token,
      port,
      syncAlways: true,
    });
    admin = { ...(await openWorkstation(at("admin"))), reached: "single" };
    const parts = [...admin.parts, s2, s3];
    grown = await bundleOf({ ...admin, parts, plan: planForServers(admin, parts) });
    unaware = await bundleOf({ ...admin, parts });
    single = await bundleOf(admin);
    await joinOn("s1", single);
  });
  after(() => rm(dir, { recursive: true }));

  it("grows a single server only by exactly two servers with usable addresses, and only while the single server works", async () => {
    const adding = (held: Workstation, ...added: PublicPart[]) =>
      refusal(() => planForServers(held, [...held.parts, ...added]));
    expect(await adding(admin, s2)).to.include("from one NATS server to three");
    expect(await adding({ ...admin, parts: [s1, s2] }, s3)).to.include(
      "from one NATS server to three",
    );
    expect(await adding(admin, s2, moved(s3, `${network}.1`))).to.include("its own address");
    expect(await adding(admin, s2, moved(s3, "s3.example"))).to.include("loopback");
    expect(await adding({ ...admin, reached: undefined }, s2, s3)).to.include("must work");
  });

  it("is refused on a workstation that was restored from a copy made before servers were added", async () => {
    requireAllServers(admin);
    const outdated = () => requireAllServers({ ...admin, reached: "clustered" });
    expect(await refusal(outdated)).to.include("thsm cluster rebuild");
  });

  it("does not let a forged bundle install the server's certificate as the agent's certificate", async () => {
    const { certificates } = single.file;
    const forged = { ...certificates, "s1 member": certificates["s1 server"]! };
    const file = Object.assign({}, single.file, { certificates: forged });
    const reviewed = await reviewOn("s1", { ...single, file });
    expect([...reviewed.certificates.files.keys()]).to.deep.equal([]);
  });

  it("does not replace the only server together with a node", async () => {
    const flags = { dir: at("admin"), token: [], retire: [], replace: "n2", lost: true };
    expect(await refusal(changeRoster([s1, await enroll("node", "n4")], flags))).to.include(
      "change the servers first",
    );
  });

  it("configures a new server without logins for the provisioner or nodes, and without permission to create, restore or delete streams", async () => {
    await joinOn("s2", grown);
    expect(await conf("s2")).to.not.match(/STREAM\.(CREATE|RESTORE|DELETE)|# provisioner|# node/);
  });

  it("gives the original server a separate store when two servers are added, and can be undone until the streams are copied", async () => {
    const [reviewed, before] = [reviewOn("s1", unaware), await conf("s1")];
    await reviewed;
    expect(await refusal(reviewOn("s1", grown), "ERR_CONFLICT")).to.include("store is mounted");
    await mkdir(streamFolder(at("s1-state"), "THSM_KEY"), { recursive: true });
    expect(await refusal(reviewOn("s1", grown), "ERR_CONFLICT")).to.include(
      "both new servers first",
    );
    expect(await refusal(reviewOn("s1", unaware), "ERR_CONFLICT")).to.include("do not wait");
    await joinOn("s1", grown, reviewed);
    expect(await conf("s1"))
      .to.include(`store_dir: "${at("s1-state", "cluster")}"`)
      .and.include("STREAM.RESTORE");
    const settings = () => readAgentConfig(at("s1", agentFiles.config));
    const { hasSecondStore, routePort } = await settings();
    expect(hasSecondStore).to.equal(true);
    await rename(at("s1-state"), at("unmounted"));
    await joinOn("s1", grown);
    expect(await conf("s1")).to.include(`store_dir: "${at("s1-state", "cluster")}"`);
    await rm(at("s1-state"), { recursive: true, force: true });
    await rename(at("unmounted"), at("s1-state"));
    const peer = createServer().listen(routePort, `${network}.2`);
    await once(peer, "listening");
    const early = await refusal(reviewOn("s1", single), "ERR_CONFLICT").finally(() => peer.close());
    expect(early).to.include("erase both new servers");
    await writeFile(at("s1", agentFiles.awaitStreams), copiedMark);
    await rename(at("s1", agentFiles.config), at("lost.toml"));
    await joinOn("s1", grown, reviewed);
    await rename(at("lost.toml"), at("s1", agentFiles.config));
    expect(await refusal(reviewOn("s1", single), "ERR_CONFLICT")).to.include("already copied");
    await writeFile(at("s1", agentFiles.awaitStreams), "");
    await joinOn("s1", single);
    expect(await conf("s1")).to.equal(before);
    expect((await settings()).hasSecondStore).to.equal(undefined);
    await joinOn("s1", grown, reviewed);
    await rm(at("s1", agentFiles.awaitStreams));
    await joinOn("s1", grown);
    expect(await conf("s1"))
      .to.include(at("s1-state", "cluster"))
      .and.not.match(/RESTORE|STREAM\.DELETE/);
    expect(await refusal(reviewOn("s1", single), "ERR_CONFLICT")).to.include("fewer NATS servers");
  });

  it("keeps a server's keys when it enrols with a new address, and refuses a bundle with the old address, with advice", async () => {
    expect(await enroll("server", "s2", 12)).to.deep.include({
      tlsRequest: s2.tlsRequest,
      hosts: [`${network}.12`],
    });
    expect(await refusal(reviewOn("s2", grown), "ERR_CONFLICT")).to.include(
      "Send its line to the workstation",
    );
  });
});
