/** @module Each alert of packaging/monitoring by Prometheus' own tool: it fires when it should, and not before. */
import { spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { expect } from "chai";
import { faults, warningCodes } from "../../../src/health/faults.js";
import { statusMetrics } from "../../../src/health/views/metrics-file.js";
import { judge } from "../../../src/health/cluster/judge.js";
import { metricsText } from "../../../src/base/metrics/open-metrics.js";
import { queried } from "../../monitoring/metrics.js";
import { viewOf } from "../../health/view-fixture.js";
import { metrics } from "../../monitoring/example-metrics.js";
import { run } from "../../support/run.js";

const file = resolve("packaging/monitoring/alerts.yml");

interface Case {
  /** Series and their values, one a minute or hour, as promtool writes them. */
  readonly series: Readonly<Record<string, string>>;
  /** When it fires, and when it does not. */
  readonly at: number;
  readonly notAt: number;
  readonly unit?: "h";
}

const zones = (state: string): string =>
  `thsm_cluster_${state === "unknown" ? "zones{" : 'zone_state{zone="a",'}machine="ns1",state="${state}"}`;
const blocked = 'thsm_cluster_warnings{code="rollover-blocked"}';
const paging = 'thsm_cluster_paging_warnings{code="daemon-away"}';
const signing = "thsm_cluster_signing";
const checked = "thsm_cluster_status_timestamp_seconds";

/** Four samples a minute for ten minutes, with trouble from the second minute on, and every page that it ever causes. */
const stories: Readonly<Record<string, readonly [Record<string, string>, string[]]>> = {
  "one bad report": [{ [zones("failing")]: "0x3 1x6 0x30", [signing]: "1x3 0x6 1x30" }, []],
  "a name server's reboot": [
    { [zones("unknown")]: "0x5 1x10 0x24", [paging]: "0x3 1x12 0x24", [signing]: "1x3 0x12 1x24" },
    [],
  ],
  "a node's reboot": [{ [blocked]: "0x3 1x12 0x24" }, []],
  "the reboot of the only NATS server": [
    {
      thsm_client_connected: "1x3 0x10 1x26",
      thsm_client_spare_nodes: "1x3 -1x10 1x26",
      [signing]: "1x3 0x12 1x24",
    },
    [],
  ],
  "the monitor's reboot": [
    { [checked]: "0+15x3 stale _x12 0 270+15x22", [signing]: "1x3 stale _x12 0 1x22" },
    [],
  ],
  "a failing zone": [
    { [zones("failing")]: "0x3 1x36", [signing]: "1x3 0x36" },
    ["ThsmZoneFailing", "ThsmStatusFails"],
  ],
  "an expiring zone": [
    { [zones("expiring")]: "0x3 1x36", [signing]: "1x3 0x36" },
    ["ThsmZoneExpiring", "ThsmStatusFails"],
  ],
  "a name server that dies": [
    { [zones("unknown")]: "0x5 1x34", [signing]: "1x3 0x36" },
    ["ThsmZoneUnchecked", "ThsmStatusFails"],
  ],
  "a check of the zones that fails as a whole": [
    { 'thsm_cluster_warnings{code="zone-check-fails"}': "0x3 1x36" },
    ["ThsmZoneUnchecked"],
  ],
  "a fault beside a standby that has long been down": [
    { [zones("unknown")]: "1x40", [signing]: "1x15 0x24" },
    ["ThsmZoneUnchecked", "ThsmStatusFails"],
  ],
  "the loss of NATS": [
    {
      thsm_client_connected: "1x3 0x36",
      thsm_client_spare_nodes: "1x3 -1x36",
      [signing]: "1x3 0x36",
    },
    ["ThsmNatsLost", "ThsmStatusFails"],
  ],
  "a dead monitor": [{ [checked]: "0+15x3 stale", [signing]: "1x3 stale" }, ["ThsmStatusStale"]],
  "a check that hangs": [{ [checked]: "0+15x3 45x36", [signing]: "1x9 0x30" }, ["ThsmStatusStale"]],
};

const cases: Readonly<Record<string, Case>> = {
  ThsmZoneFailing: { series: { [zones("failing")]: "0x9 1x9" }, at: 12, notAt: 11 },
  ThsmZoneExpiring: { series: { [zones("expiring")]: "0x9 1x9" }, at: 13, notAt: 12 },
  ThsmZoneUnchecked: { series: { [zones("unknown")]: "0x9 1x9" }, at: 13, notAt: 12 },
  ThsmRolloverBlocked: { series: { [blocked]: "0x9 1x40" }, at: 40, notAt: 39 },
  ThsmKeysRunOut: {
    series: {
      'thsm_cluster_zone_keys_end_timestamp_seconds{machine="ns1"}': `${14 * 86_400 + 300}x30`,
    },
    at: 21,
    notAt: 19,
  },
  ThsmCannotSign: { series: { thsm_client_spare_nodes: "0x9 -1x30" }, at: 13, notAt: 12 },
  ThsmNoReserve: { series: { thsm_client_spare_nodes: "1x9 0x60" }, at: 40, notAt: 12 },
  ThsmCallsFail: {
    series: {
      'thsm_client_failures_total{code="ERR_QUORUM_NOT_REACHED"}': "0x9 1x60",
      'thsm_client_failures_total{code="ERR_INVALID_ARGUMENT"}': "0+9x70",
    },
    at: 10,
    notAt: 13,
  },
  ThsmStatusPages: { series: { [paging]: "0x9 1x9" }, at: 14, notAt: 13 },
  ThsmOutage: {
    series: { [checked]: "0+60x20", [zones("failing")]: "1x9 0x9", [signing]: "0x9 1x9" },
    at: 9,
    notAt: 11,
  },
  ThsmOutageGrows: {
    series: {
      [checked]: "0+60x20",
      [zones("unknown")]: "1x20",
      [signing]: "1x3 0x16",
      [zones("failing")]: "0x14 1x5",
    },
    at: 17,
    notAt: 16,
  },
  ThsmStatusFails: { series: { thsm_cluster_signing: "1x9 0x9" }, at: 14, notAt: 13 },
  ThsmStatusStale: {
    series: { thsm_cluster_status_timestamp_seconds: "0+60x30 1800x30" },
    at: 36,
    notAt: 34,
  },
  ThsmStatusWarns: {
    series: { 'thsm_cluster_warnings{code="redeal-unfinished"}': "0x9 1x150" },
    at: 135,
    notAt: 70,
  },
  ThsmNatsServerDown: {
    series: { thsm_node_nats_servers_away: "0x9 1x30", thsm_cluster_servers_away: "0x40" },
    at: 21,
    notAt: 15,
  },
  ThsmShareUnusable: {
    series: {
      'thsm_node_unusable_shares{cause="in-memory"}': "0x9 1x9",
      'thsm_node_unusable_shares{cause="rate-limited"}': "1x20",
    },
    at: 12,
    notAt: 9,
  },
  ThsmNodeFault: {
    series: { 'thsm_node_faults{code="node-stalled"}': "0x9 1x9" },
    at: 16,
    notAt: 12,
  },
  ThsmClusterFileDiffers: {
    series: { 'thsm_client_node_cluster_file_differs{node="n1"}': "0x9 1x70" },
    at: 72,
    notAt: 30,
  },
  ThsmKeysNotMoved: {
    series: { thsm_client_keys_on_retired_nodes: "0x9 2x150" },
    at: 135,
    notAt: 70,
  },
  ThsmKeyDestroyed: { series: { thsm_client_destroyed_keys: "3x9 4x9" }, at: 11, notAt: 9 },
  ThsmGuardPending: {
    series: { 'thsm_node_pending_guards{authority="approvers"}': "0x9 1x9" },
    at: 11,
    notAt: 9,
  },
  ThsmApprovalsEnd: {
    series: { 'thsm_cluster_warnings{code="approvals-end"}': "0x9 1x9" },
    at: 11,
    notAt: 9,
  },
  ThsmApprovalsEndSoon: {
    series: {
      'thsm_cluster_approvals_renew_timestamp_seconds{zone="example.com."}': "605400x20",
      'thsm_cluster_approvals_end_timestamp_seconds{zone="example.com."}': "2419800x20",
    },
    at: 11,
    notAt: 9,
  },
  ThsmSlow: {
    series: {
      'thsm_client_call_duration_seconds_bucket{le="5.0"}': "0+9x15 144+1x60",
      'thsm_client_call_duration_seconds_bucket{le="30.0"}': "0+9x15 144+9x60",
      'thsm_client_call_duration_seconds_bucket{le="+Inf"}': "0+9x15 144+9x60",
    },
    at: 50,
    notAt: 15,
  },
  ThsmDown: { series: { 'up{job="thsm-node"}': "1x9 0x30" }, at: 16, notAt: 12 },
  ThsmNodeNotServing: { series: { 'thsm_node_serving{node="n1"}': "0x30" }, at: 11, notAt: 5 },
  ThsmHistoryBroken: { series: { thsm_node_halted: "0x9 1x9" }, at: 11, notAt: 9 },
  ThsmCulprit: { series: { 'thsm_client_node_culprit{node="n1"}': "0x9 1x9" }, at: 11, notAt: 9 },
  ThsmNatsLost: { series: { thsm_node_connected: "1x9 0x9" }, at: 13, notAt: 10 },
  ThsmClockOff: {
    series: { 'thsm_client_node_clock_offset_seconds{node="n1"}': "0.9x9 -3x30" },
    at: 16,
    notAt: 9,
  },
  ThsmStreamFills: {
    series: { 'thsm_stream_room_seconds{stream="THSM_REQ"}': `${20 * 86_400}x9 86400x90` },
    at: 80,
    notAt: 30,
  },
  ThsmStreamFull: {
    series: {
      'thsm_stream_size_bytes{stream="THSM_REQ"}': "90x9 96x9",
      'thsm_stream_limit_bytes{stream="THSM_REQ"}': "100x20",
      'thsm_stream_evicts{stream="THSM_REQ"}': "0x20",
      'thsm_stream_size_bytes{stream="THSM_SHARE"}': "100x20",
      'thsm_stream_limit_bytes{stream="THSM_SHARE"}': "100x20",
      'thsm_stream_evicts{stream="THSM_SHARE"}': "1x20",
    },
    at: 11,
    notAt: 9,
  },
  ThsmCertificateEnds: {
    series: {
      'thsm_certificate_end_timestamp_seconds{certificate="own"}': `${31 * 86_400}x72`,
    },
    at: 48,
    notAt: 12,
    unit: "h",
  },
  ThsmRecordWaits: { series: { thsm_client_unstored_messages: "0x9 5x30" }, at: 30, notAt: 12 },
  ThsmAuditFinding: { series: { thsm_audit_findings: "0x9 2x9" }, at: 11, notAt: 9 },
  ThsmKskFinding: {
    series: { 'thsm_ksk_findings{code="AUDIT_KSK_UNEXPLAINED",client="ns1"}': "0x9 1x9" },
    at: 11,
    notAt: 9,
  },
  ThsmKskUnchecked: { series: { thsm_ksk_checked_timestamp_seconds: "0x20" }, at: 10, notAt: 7 },
  ThsmArchiveBehind: {
    series: { 'thsm_stream_unarchived_ratio{stream="THSM_REQ"}': "0.4x29 0.6x30" },
    at: 50,
    notAt: 40,
  },
  ThsmArchiveOverdue: {
    series: { 'thsm_cluster_warnings{code="archive-overdue"}': "0x9 1x150" },
    at: 140,
    notAt: 100,
  },
  ThsmAuditOld: {
    series: { thsm_audit_end_timestamp_seconds: "0x72" },
    at: 50,
    notAt: 47,
    unit: "h",
  },
};

function withOutage(pages: readonly string[]): string[] {
  return pages.length === 0 ? [] : [...pages, "ThsmOutage"];
}

describe("the alerts for Prometheus", function () {
  // promtool simulates weeks of samples, which takes about 15 s of processor time.
  this.timeout(300_000);
  const text = readFileSync(file, "utf8");
  const alerts = [...text.matchAll(/- alert: (\w+)/g)].map(([, name = ""]) => name);

  const promtool = (...args: string[]): void => {
    const { status, stdout, stderr } = spawnSync("promtool", args);
    expect(status, `${String(stdout)}${String(stderr)}`).to.equal(0);
  };

  /** JSON is YAML. */
  const inFile = (content: object, use: (path: string) => void): void => {
    const directory = mkdtempSync(join(tmpdir(), "thsm-alerts-"));
    try {
      const path = join(directory, "rules.yml");
      writeFileSync(path, JSON.stringify(content));
      use(path);
    } finally {
      rmSync(directory, { recursive: true });
    }
  };

  it("fire when they should, with the operator's labels, and not otherwise", () => {
    expect(Object.keys(cases)).to.have.members(alerts);
    const firing = (name: string, time: string, count: number): object => ({
      expr: `count(ALERTS{alertname="${name}", ${count > 0 ? 'team="dns", ' : ""}alertstate="firing"}) or vector(0)`,
      eval_time: time,
      exp_samples: [{ labels: "{}", value: count }],
    });
    for (const unit of ["m", "h"]) {
      const own = Object.entries(cases).filter(([, one]) => (one.unit ?? "m") === unit);
      const interval = `1${unit}`;
      const tests = own.map(([name, { series, at, notAt }]) => ({
        name,
        interval,
        input_series: Object.entries(series).map(([one, values]) => ({
          series: one.includes("{") ? one.replace("{", '{team="dns",') : `${one}{team="dns"}`,
          values,
        })),
        promql_expr_test: [firing(name, `${at}${unit}`, 1), firing(name, `${notAt}${unit}`, 0)],
      }));
      const content = { rule_files: [file], evaluation_interval: interval, tests };
      inFile(content, (path) => promtool("test", "rules", path));
    }
  });

  it("page for a fault, and not for a reboot", () => {
    const tests = Object.entries(stories).map(([name, [series, pages]]) => ({
      name,
      interval: "15s",
      input_series: Object.entries({ [checked]: "0+15x40", ...series }).map(([one, values]) => ({
        series: one,
        values,
      })),
      promql_expr_test: [
        {
          expr: 'count by (alertname) (count_over_time(ALERTS{severity="page", alertstate="firing"}[10m]))',
          eval_time: "10m",
          exp_samples: withOutage(pages).map((one) => ({
            labels: `{alertname="${one}"}`,
            value: 1,
          })),
        },
      ],
    }));
    inFile({ rule_files: [file], evaluation_interval: "15s", tests }, (path) =>
      promtool("test", "rules", path),
    );
  });

  /** One sample a minute. `expected` has the labels of the query's results at that time. */
  function expectSeries(
    series: Record<string, string>,
    expr: string,
    time: string,
    expected: readonly string[],
  ): void {
    const test = {
      interval: "1m",
      input_series: Object.entries(series).map(([one, values]) => ({ series: one, values })),
      promql_expr_test: [
        { expr, eval_time: time, exp_samples: expected.map((labels) => ({ labels, value: 1 })) },
      ],
    };
    inFile({ rule_files: [file], tests: [test] }, (path) => promtool("test", "rules", path));
  }

  it("keep paging for a cluster whose monitoring has stopped, whatever the other clusters report", () => {
    const series: Record<string, string> = {};
    for (const [cluster, job, instance] of [
      ["production", "thsm-monitor", "dead"],
      ["textfile", "node", "dead"],
      ["test", "thsm-monitor", "dead"],
      ["test", "thsm-monitor", "alive"],
    ]) {
      const labels = `{cluster="${cluster}",job="${job}",instance="${instance}"}`;
      series[`up${labels}`] = instance === "dead" ? "1x3 0x30" : "1x30";
      series[checked + labels] = instance === "dead" ? "0+60x3 stale" : "0+60x30";
    }
    expectSeries(series, 'count by (cluster) (ALERTS{alertname="ThsmOutage"})', "30m", [
      '{cluster="production"}',
      '{cluster="textfile"}',
    ]);
  });

  it("keep ThsmOutage firing if one call times out, and the cluster is only later reported as unable to sign", () => {
    const series = {
      [checked]: "0+60x9",
      'thsm_client_failures_total{code="ERR_DEADLINE"}': "0 1x9",
      [signing]: "1x2 0x6",
    };
    expectSeries(series, 'count by (alertname) (ALERTS{alertstate="firing"})', "6m", [
      '{alertname="ThsmOutage"}',
    ]);
  });

  it("start the page with the next step of the cluster that has the outage", () => {
    const series = {
      [`${checked}{cluster="a"}`]: "0+60x9",
      [`${signing}{cluster="a"}`]: "0x9",
      'thsm_cluster_next_step{cluster="a",step="run thsm knot takeover on ns2"}': "1x9",
      'thsm_cluster_next_step{cluster="b",step="other"}': "1x9",
    };
    const exp_annotations = {
      summary: "Next: run thsm knot takeover on ns2. ThsmStatusFails (1)",
      command: "thsm status",
      manual: "docs/operate/monitoring.md#one-page-for-each-outage",
    };
    const exp_alerts = [{ exp_labels: { cluster: "a", severity: "page" }, exp_annotations }];
    const test = {
      interval: "1m",
      input_series: Object.entries(series).map(([one, values]) => ({ series: one, values })),
      alert_rule_test: [{ eval_time: "8m", alertname: "ThsmOutage", exp_alerts }],
    };
    inFile({ rule_files: [file], tests: [test] }, (path) => promtool("test", "rules", path));
  });

  it("page once for a finding on a KSK, also if only status has it", () => {
    const ofStatus = {
      [checked]: "0+60x9",
      'thsm_cluster_warnings{code="ksk-finding"}': "1x9",
      'thsm_cluster_paging_warnings{code="ksk-finding"}': "1x9",
    };
    const expr = 'count by (alertname) (ALERTS{severity="page"})';
    const alert = ['{alertname="ThsmKskFinding"}'];
    expectSeries(ofStatus, expr, "5m", alert);
    expectSeries({ ...ofStatus, thsm_ksk_findings: "1x9" }, expr, "5m", alert);
    expectSeries({ ...ofStatus, thsm_ksk_findings: "1x3 stale" }, expr, "5m", []);
  });

  it("raise nothing when a rollover destroys a watched zone's retired key", () => {
    const series = {
      [checked]: "0+60x9",
      thsm_client_destroyed_keys: "3 4x8",
      'thsm_cluster_zones{machine="ns1",state="valid"}': "1x9",
    };
    expectSeries(series, "count by (alertname) (ALERTS)", "5m", []);
  });

  it("are never inhibited if they concern the audit, a guard or tampering with the streams", () => {
    const config = readFileSync("packaging/monitoring/alertmanager.yml", "utf8");
    const [inhibitions = ""] = /^inhibit_rules:\n( .*\n|\n)*/m.exec(config) ?? [];
    expect(inhibitions.match(/^ +- /gm)).to.have.length(1);
    expect(inhibitions).to.include(`target_matchers: ['thsm_part_of="outage"']`);
    const sensitive =
      /audit|archiv|guard|veto|approval|history|halted|culprit|blamed|destroyed|finding/i;
    const inhibited = text
      .split("- alert: ")
      .filter((rule) => rule.includes("thsm_part_of:"))
      .map((rule) => rule.split("\n")[0]);
    expect(inhibited.join()).to.include("ThsmZoneFailing").and.not.match(sensitive);
    // The codes that ThsmStatusPages leaves out have alerts of their own.
    const [, own = ""] = /thsm_cluster_paging_warnings\{code!~"(.*?)"/.exec(text) ?? [];
    const urgent = warningCodes.filter((code) => faults[code].urgency === "page");
    expect(urgent.filter((code) => !own.split("|").includes(code)).join()).not.to.match(sensitive);
    const series = {
      [checked]: "0+60x2",
      'thsm_client_failures_total{code="ERR_AUDIT_MISMATCH"}': "0 1",
    };
    expectSeries(series, "count by (alertname, thsm_part_of) (ALERTS)", "1m", [
      '{alertname="ThsmCallsFail",thsm_part_of="audit"}',
    ]);
  });

  const health = judge(viewOf()).standing;
  for (const [what, standing, pages] of [
    [
      "page if the name server reports a fault",
      { ...health, signing: "unknown" },
      ["ThsmStatusFails"],
    ],
    ["page if the status file is missing", undefined, ["ThsmStatusStale"]],
    ["do not page while signing works", { ...health, signing: "works" }, []],
  ] as const) {
    it(what, () => {
      const series = (standing ? statusMetrics({ standing }) : []).flatMap(({ name, samples }) =>
        typeof samples === "number"
          ? { series: name, values: name.includes("timestamp") ? "0+60x30" : `${samples}x30` }
          : [],
      );
      const firing = {
        expr: 'count by (alertname) (ALERTS{severity="page", alertstate="firing"})',
        eval_time: "30m",
        exp_samples: withOutage(pages).map((name) => ({
          labels: `{alertname="${name}"}`,
          value: 1,
        })),
      };
      const tests = [{ interval: "1m", input_series: series, promql_expr_test: [firing] }];
      inFile({ rule_files: [file], tests }, (path) => promtool("test", "rules", path));
    });
  }

  it("advise a new CA, and no renewal, if it is the CA that expires", () => {
    const kinds = [
      ["own", "A certificate", "thsm cluster renew"],
      ["ca", "The CA", "thsm cluster change --new-ca"],
    ];
    const test = {
      interval: "1h",
      input_series: kinds.map(([kind]) => ({
        series: `thsm_certificate_end_timestamp_seconds{instance="n1",certificate="${kind}"}`,
        values: "10800x2",
      })),
      alert_rule_test: [
        {
          alertname: "ThsmCertificateEnds",
          eval_time: "2h",
          exp_alerts: kinds.map(([certificate, what, command]) => ({
            exp_labels: { severity: "ticket", instance: "n1", certificate },
            exp_annotations: {
              summary: `${what} of n1 expires in 1h 0m 0s`,
              command,
              manual: "docs/operate/credentials.md#warnings",
            },
          })),
        },
      ],
    };
    const content = { rule_files: [file], evaluation_interval: "1h", tests: [test] };
    inFile(content, (path) => promtool("test", "rules", path));
  });

  it("come with a dashboard whose queries Prometheus accepts", () => {
    const dashboard = readFileSync("packaging/monitoring/dashboard.json", "utf8");
    const names = [...dashboard.matchAll(/\bthsm_\w+/g)].map(([name]) => name);
    expect(names.filter((name) => !queried.has(name))).to.deep.equal([]);
    const { panels } = JSON.parse(dashboard) as { panels: { targets: { expr: string }[] }[] };
    const rules = panels
      .flatMap(({ targets }) => targets)
      .map(({ expr }, i) => ({ record: `q${i}`, expr: expr.replaceAll("$__rate_interval", "5m") }));
    for (const { expr } of rules)
      expect(expr, "merges clusters").not.to.match(
        /\b(thsm|process)_\w+\b(?!\{cluster="\$cluster")/,
      );
    expect(rules.length).to.be.above(20);
    inFile({ groups: [{ name: "dashboard", rules }] }, (path) => promtool("check", "rules", path));
  });

  it("refer only to metrics, pages and commands that exist", () => {
    promtool("check", "rules", file);
    const names = [...text.matchAll(/\bthsm_(?!part_of)\w+/g)].map(([name]) => name);
    expect(names.filter((name) => !queried.has(name))).to.deep.equal([]);
    const manual = [...text.matchAll(/manual: (\S+)/g)].map(([, where = ""]) => where);
    expect(manual).to.have.length(alerts.length);
    for (const where of manual) {
      const [page = "", section] = where.split("#");
      expect(existsSync(page), where).to.equal(true);
      const titles = [...readFileSync(page, "utf8").matchAll(/^#+ (.+)$/gm)];
      const anchors = titles.map(([, title = ""]) =>
        title
          .toLowerCase()
          .replaceAll(/[^\w -]/g, "")
          .replaceAll(" ", "-"),
      );
      if (section !== undefined) expect(anchors, where).to.include(section);
    }
  });

  it("rely on metrics whose text format passes promtool's check", async () => {
    const input = metricsText(metrics, "prometheus");
    const outcome = await run("promtool", ["check", "metrics"], { input });
    expect(outcome.code, outcome.text).to.equal(0);
  });
});
