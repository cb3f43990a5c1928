/** @module Three clusters with Knot fail at once, in real time, under one Prometheus and Alertmanager. Each pages once. */
import { appendFile, writeFile } from "node:fs/promises";
import { setTimeout as delay } from "node:timers/promises";
import { expect } from "chai";
import { clusterStatus } from "../../../src/health/index.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { installed, needs } from "../../support/needs.js";
import { Pager, type Target } from "../../support/pager.js";
import { reservePort } from "../../support/ports.js";
import { SignerProcess } from "../../support/signers.js";
import { procedure } from "../../support/steps.js";
import { until } from "../../support/until.js";

interface Site {
  readonly outage: Outage;
  readonly cluster: TestCluster;
  readonly knot: SignerProcess;
  readonly port: number;
}

interface Outage {
  readonly name: string;
  /** The cause or code of a warning that shows the intended fault. */
  readonly cause: string;
  readonly begin: (site: Site) => Promise<unknown>;
  readonly repair: (site: Site) => Promise<unknown>;
}

const limitMs = 5 * 60_000;
/** The longest pause of thsm-report.timer. */
const reportMs = 80_000;

async function serve({ knot, port }: Site, settings: string = "template: signed"): Promise<void> {
  await knot.stop();
  await knot.configureKnot(port, `  - domain: a.test\n    ${settings}\n`);
  knot.start("knotd", "-c", knot.at("knot.conf"));
  await until("the zone is loaded", () => knot.log.includes("] loaded, serial"), 60_000);
}

const outages: readonly Outage[] = [
  { name: "dead-signer", cause: "no-answer", begin: ({ knot }) => knot.stop(), repair: serve },
  {
    name: "lost-quorum",
    cause: "key-without-quorum",
    begin: async ({ cluster, knot }) => {
      for (const node of ["n2", "n3"]) await cluster.kill(node);
      await knot.knotc("zone-sign", "a.test");
    },
    repair: async ({ cluster, knot }) => {
      for (const node of ["n2", "n3"]) await cluster.startNode(node);
      // As thsm-knot-watch.service would.
      await knot.knotc("-b", "zone-keys-load", "a.test");
    },
  },
  {
    name: "bogus-apex",
    cause: "bogus",
    begin: async (site) => {
      const { text } = await site.knot.knotc("zone-read", "a.test");
      await site.knot.put(
        "bogus.zone",
        text.replaceAll("[a.test.] ", "").replace(" 3600 600 ", " 3601 600 "),
      );
      await serve(site, "file: bogus.zone\n    journal-content: none");
    },
    repair: serve,
  },
];

needs(installed("prometheus"), installed("prometheus-alertmanager")).describe(
  "paging through Prometheus and Alertmanager",
  function () {
    this.timeout(2 * limitMs);
    const step = procedure();
    const sites: Site[] = [];
    let pager: Pager;

    const report = (): Promise<unknown> =>
      Promise.all(
        sites.map(({ cluster }) =>
          cluster.thsmAtOnce("doctor", "--report", `${cluster.dir}/client/client.toml`),
        ),
      );

    /** Acts just after a report, which is the worst moment, and then lets `rounds` reports pass. */
    async function expectAfter(
      action: "begin" | "repair",
      rounds: number,
      states: readonly string[],
    ): Promise<void> {
      const startMs = Date.now();
      await Promise.all(sites.map((site) => site.outage[action](site)));
      for (let round = 1; round <= rounds; round++) {
        await delay(Math.max(0, startMs + round * reportMs - Date.now()));
        await report();
      }
      for (const {
        outage: { name },
      } of sites) {
        const pages = pager.pages(name);
        expect(
          pages.map(({ status }) => status),
          `${name}: ${JSON.stringify(pages)}`,
        ).to.deep.equal(states);
        const { status, timeMs, commonLabels, commonAnnotations } = pages.at(-1)!;
        console.log(
          `      ${name}: ${status} after ${Math.round((timeMs - startMs) / 1000)} s: ${commonAnnotations["summary"]}`,
        );
        expect(timeMs - startMs, name).to.be.within(0, limitMs);
        expect(commonLabels).to.include({ alertname: "ThsmOutage", team: "dns" });
      }
      expect(pager.notifications).to.have.length(states.length * sites.length);
    }

    before(async () => {
      pager = new Pager();
      const targets: Target[] = [];
      for (const outage of outages) {
        const [address, labels] = [
          `127.0.0.1:${await reservePort()}`,
          { cluster: outage.name, team: "dns" },
        ];
        const prepare = ({ dir }: TestCluster): Promise<void> =>
          appendFile(`${dir}/client/pkcs11d.toml`, `metrics = "${address}"\n`);
        const cluster = await TestCluster.start({ parties: 3, threshold: 2, prepare });
        const site = {
          outage,
          cluster,
          knot: new SignerProcess(cluster, "knot"),
          port: await reservePort(),
        };
        sites.push(site);
        await serve(site);
        await writeFile(
          `${cluster.dir}/client/zones.toml`,
          `knot = "${site.knot.at("knot.conf")}"\n`,
        );
        targets.push(
          { job: "thsm-pkcs11d", address, labels },
          await pager.monitor(cluster.env["THSM_OPERATOR_CONFIG"]!, labels, cluster.env),
        );
      }
      await report();
      await pager.start(targets);
    });
    after(async () => {
      await pager.close();
      for (const { cluster } of sites) await cluster.close();
    });

    step("sends no notification while the zones are valid", async () => {
      await pager.untilSeries('thsm_cluster_zone_state{state="valid"}', sites.length);
      await pager.untilSeries('ALERTS{severity="page"}', 0);
      await report();
      expect(pager.pages()).to.deep.equal([]);
    });

    step(
      "sends one notification for each outage within five minutes, and none for later symptoms",
      async () => {
        await expectAfter("begin", 5, ["firing"]);
        expect(
          await pager.query('ALERTS{alertname="ThsmStatusFails",alertstate="firing"}'),
        ).to.have.length(sites.length);
        for (const { cluster, outage } of sites) {
          const { findings } = await clusterStatus(cluster.env["THSM_OPERATOR_CONFIG"]!, {
            isQuick: true,
          });
          expect(findings.flatMap(({ code, cause }) => [code, cause])).to.include(outage.cause);
        }
      },
    );

    step("resolves each outage's alert within five minutes of the repair", async () => {
      await expectAfter("repair", 4, ["firing", "resolved"]);
      expect(await pager.query('ALERTS{severity="page"}')).to.deep.equal([]);
    });
  },
);
