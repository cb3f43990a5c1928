/** @module Reports the zones of the reference setup to the real monitoring service, Prometheus and Alertmanager. */
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { readMachine } from "../../../src/health/cluster/viewer.js";
import { HostFacts } from "../../../src/health/host/facts.js";
import type { ZoneStatus } from "../../../src/health/index.js";
import { publishOwnReport } from "../../../src/health/jobs/publish.js";
import { currentUser } from "../../../src/base/process/users.js";
import type { MachineReport } from "../../../src/streams/channels/machine-report.js";
import type { TestCluster } from "../../support/dev-cluster.js";
import { Pager } from "../../support/pager.js";
import type { Reference } from "./reference.js";
import { View } from "../../../src/health/cluster/view.js";
import { listZones } from "../../../src/health/cluster/zones.js";

const program = fileURLToPath(new URL("zone-check.js", import.meta.url));

export class OnCall {
  readonly pager: Pager = new Pager();
  readonly #cluster: TestCluster;

  constructor(cluster: TestCluster) {
    this.#cluster = cluster;
  }

  async start(): Promise<void> {
    const { env } = this.#cluster;
    await this.pager.start([await this.pager.monitor(env["THSM_OPERATOR_CONFIG"]!, {}, env)]);
  }

  /** A signer that the test has killed is left out, because its death must page. */
  async report({ servers, clock }: Reference): Promise<ZoneStatus[]> {
    const all: MachineReport[] = [];
    for (const [client, signer] of Object.entries({
      client: servers.signer1,
      client2: servers.signer2,
    })) {
      if (signer.watch === undefined) continue;
      // A jump of the clock can invalidate the TSIG of a transfer.
      await signer.attempt("knotc -b zone-refresh example.com");
      const configFile = `${this.#cluster.dir}/${client}/client.toml`;
      const { name } = await readMachine(configFile);
      const fields: Partial<MachineReport> = JSON.parse(
        await signer.shell(`"${process.execPath}" ${program}`),
      );
      const resident = {
        name,
        role: "client",
        configFile,
        owner: currentUser(),
        isJoined: false,
      } as const;
      const report = Object.assign(new HostFacts().reportOf(resident, []), fields);
      await publishOwnReport({ configFile, report });
      all.push(report);
    }
    const nowMs = 1000 * clock.now;
    for (const report of all) Object.assign(report, { time: new Date(nowMs).toISOString() });
    const { cluster } = await readMachine(`${this.#cluster.dir}/client/client.toml`);
    return listZones(new View(cluster, { reports: all, nowMs }));
  }

  /** The test passes days in seconds, so no alert could outwait its delay. No state that pages may occur at all. */
  async expectQuiet(dns: Reference): Promise<void> {
    for (const signer of [dns.active, dns.standby]) if (signer.watch) await dns.reportOf(signer);
    for (const zone of await this.report(dns)) {
      expect(zone.state, JSON.stringify(zone)).to.equal("valid");
      expect(zone.servers ?? []).to.have.length(zone.role === "shadow" ? 0 : 3);
    }
  }
}
