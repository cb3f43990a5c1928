/** @module The auditor accounts for the signatures of the reference setup, through rollovers, restarts and a takeover. */
import { randomBytes } from "node:crypto";
import { rm, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { expect } from "chai";
import type { KskAccountant, KskReport, UnexplainedReport } from "../../../src/audit/index.js";
import { DoctorRun } from "../../../src/health/host/doctor-run.js";
import { checkAccounting } from "../../../src/health/host/roles/auditor.js";
import { kskAccountantOf } from "../../../src/admin/auditing/ksk-accounting.js";
import type { TestCluster } from "../../support/dev-cluster.js";
import { needs, slow } from "../../support/needs.js";
import { Pager } from "../../support/pager.js";
import { runsAll } from "../../support/slow.js";
import { procedure } from "../../support/steps.js";
import { until } from "../../support/until.js";
import { newerKnot, Reference, rolloverStep, startCluster } from "./reference.js";

const incidents = "../repair/incidents";

for (const algorithm of ["P-256", "RSA"]) {
  const isRsa = algorithm === "RSA";
  needs(newerKnot, isRsa && slow).describe(
    `the auditor of an active and a standby signer with ${algorithm} keys`,
    function () {
      this.timeout(900_000);
      const step = procedure();
      const logged: string[] = [];
      let cluster: TestCluster, dns: Reference, accountant: KskAccountant, auditor: string;

      before(async () => {
        cluster = await startCluster();
        const rsa = { ecdsap256sha256: "rsasha256\n    ksk-size: 1024\n    zsk-size: 1024" };
        dns = await Reference.start(cluster, isRsa ? rsa : {});
        auditor = cluster.env["THSM_AUDITOR_CONFIG"]!;
        accountant = kskAccountantOf(auditor, (text) => logged.push(text));
        const { signer1, signer2 } = dns.servers;
        for (const [client, signer] of Object.entries({ client: signer1, client2: signer2 }))
          await signer.attempt(
            `thsm doctor --report /etc/knot/knot.conf ${cluster.dir}/${client}/client.toml`,
          );
        await accountant.round();
        // Hours pass between two checks, and the service would see each of these states many times.
        dns.onValid = async () => void (await accountant.round());
        await dns.check();
      });
      after(async () => {
        await accountant?.close();
        await dns?.close();
        await cluster?.close();
      });

      /** Without waiting for the grace. */
      async function findings(): Promise<KskReport["findings"]> {
        await accountant.round();
        const settings = join(dirname(auditor), "accounting.toml");
        await writeFile(settings, 'grace = "0s"', { mode: 0o644 });
        await accountant.round();
        await rm(settings);
        const { code, stdout, text } = await cluster.thsm("--json", "audit", "ksk");
        const report = JSON.parse(stdout.toString()) as KskReport;
        expect(code, text).to.equal(report.findings.length === 0 ? 0 : 3);
        return report.findings;
      }

      async function signStray(role: "KSK" | "ZSK"): Promise<string> {
        const { id } = await cluster.thsmJson<{ id: string }>(
          "key",
          "show",
          (await dns.tags(role))[0]!,
        );
        const digestInfo = Buffer.from(
          isRsa ? "3031300d060960864801650304020105000420" : "",
          "hex",
        );
        await writeFile(cluster.path("digest"), Buffer.concat([digestInfo, randomBytes(32)]));
        const flags = [
          "--mechanism",
          isRsa ? "RSA-PKCS" : "ECDSA",
          "--id",
          id,
          "-i",
          cluster.path("digest"),
        ];
        const { code, text } = await cluster.pkcs11Tool("--sign", ...flags, "-o", "/dev/null");
        expect(code, text).to.equal(0);
        return id;
      }

      async function acknowledge(code: string): Promise<void> {
        const listed = JSON.parse(
          (await cluster.thsm("--json", "audit", "acknowledge", code)).stdout.toString(),
        );
        await cluster.thsmJson(
          "audit",
          "acknowledge",
          code,
          "--confirm",
          listed.code,
          "--reason",
          "a drill",
        );
      }

      step(
        "has no finding after rollovers, restarts and a takeover, and reports each new key",
        async () => {
          await dns.follow("knot", "Roll the ZSK");
          await dns.wait(rolloverStep);
          // A takeover needs a report from after the clock's jump.
          await dns.reportOf(dns.standby);
          await dns.active.kill();
          await dns.takeOver();
          await dns.boot(dns.standby);
          await dns.wait(rolloverStep);
          if (runsAll) {
            await dns.roll("KSK");
            for (const signer of [dns.active, dns.standby]) {
              await signer.kill();
              await dns.boot(signer);
              await signer.shell("knotc -b zone-sign example.com");
            }
            await dns.roll("ZSK");
          }
          await dns.inStep();
          await dns.update();
          if (isRsa) {
            const codes = new Set((await findings()).map(({ code }) => code));
            expect([...codes], "no roster lists the signers").to.deep.equal([
              "AUDIT_KSK_UNKNOWN_KEY",
            ]);
            await acknowledge("AUDIT_KSK_UNKNOWN_KEY");
          }
          expect(await findings()).to.deep.equal([]);
          const origin = isRsa ? "was held whole by c" : "was generated by the nodes";
          expect(
            logged.filter((line) => line.startsWith("new key") && line.includes(origin)),
            logged.join("\n"),
          ).to.have.length(runsAll ? 5 : 3);
        },
      );

      step(
        "lists five stray signatures of the ZSK, and at most 1 % of the innocent ones",
        async () => {
          for (let i = 0; i < 5; i++) await signStray("ZSK");
          const { signer1, signer2 } = dns.servers;
          // The installed kjournalprint may be too old for this configuration.
          const database = { "kjournalprint ": "kjournalprint -D /var/lib/knot/journal " };
          const files = {
            "signer1.journal": cluster.path("1.journal"),
            "signer2.journal": cluster.path("2.journal"),
          };
          for (const [i, signer] of [signer1, signer2].entries())
            await signer
              .guide(incidents, { ...database, "signer1.journal": Object.values(files)[i]! })
              .follow("Account for the signatures");
          const json = { ...files, "thsm audit unexplained": "thsm --json audit unexplained" };
          const { code, stdout, text } = await signer1
            .guide(incidents, json)
            .attempt("List the unexplained signatures");
          expect(code, text).to.equal(3);
          const { groups, requested, unexplained, unverified } = JSON.parse(
            stdout.toString(),
          ) as UnexplainedReport;
          if (runsAll) console.log(`      ${text.slice(0, text.indexOf(',"groups"'))}`);
          expect(
            groups.filter(({ application }) => application?.startsWith("pkcs11-tool")),
          ).to.have.length(5);
          expect(unexplained - 5, text).to.be.at.most((requested - 5) / 100);
          expect(unverified).to.deep.equal([]);
          expect(await findings()).to.deep.equal([]);
        },
      );

      step("reports a stray signature of the KSK until it is acknowledged", async () => {
        await signStray("KSK");
        const [finding, ...others] = await findings();
        expect([finding?.code, finding?.client, others]).to.deep.equal([
          "AUDIT_KSK_UNEXPLAINED",
          "c1",
          [],
        ]);
        expect(
          (await cluster.thsm("audit", "list", "--session", finding!.session!)).text,
        ).to.include("pkcs11-tool");
        const doctor = async (): Promise<string> => (await cluster.thsm("doctor", auditor)).text;
        expect(await doctor()).to.match(/KSK_FINDING .*AUDIT_KSK_UNEXPLAINED/);
        const offline = await cluster.thsm("doctor", "--report", "--offline", auditor);
        expect(offline.text, "a host that goes offline").to.include("reported 1 findings");
        await acknowledge("AUDIT_KSK_UNEXPLAINED");
        await cluster.thsm("doctor", "--report", "--offline", auditor);
        expect(await findings()).to.deep.equal([]);
        expect(await doctor()).not.to.include("KSK_FINDING");
      });

      step("reports the loss of its own state", async () => {
        await accountant.close();
        await rm(join(dirname(auditor), "accounting"), { recursive: true });
        const run = new DoctorRun();
        await checkAccounting(run, auditor);
        expect(run.warnings.map(({ warning }) => warning)).to.deep.equal(["ksk-unchecked"]);
        // The acknowledgement of the signers' own RSA keys was part of that state.
        const codes = ["AUDIT_KSK_GAP", ...(isRsa ? ["AUDIT_KSK_UNKNOWN_KEY"] : [])];
        expect((await findings()).map(({ code }) => code)).to.deep.equal(codes);
        for (const code of codes) await acknowledge(code);
      });

      needs(slow).using(step)(
        "pages for a stray signature of the KSK within ten minutes, through the real service",
        async () => {
          await accountant.close();
          const pager = new Pager();
          const pages = () =>
            pager
              .pages()
              .filter(({ commonLabels }) => commonLabels["alertname"]?.startsWith("ThsmKsk"));
          try {
            await pager.start([await pager.monitor(auditor, {}, cluster.env)]);
            await pager.untilSeries("thsm_ksk_checked_timestamp_seconds > 0", 1);
            const startMs = Date.now();
            await signStray("KSK");
            await until("the page", () => pages().length > 0, 600_000);
            console.log(`      paged after ${Math.round((pages()[0]!.timeMs - startMs) / 1000)} s`);
            expect(pages()[0]!.commonLabels).to.include({
              code: "AUDIT_KSK_UNEXPLAINED",
              client: "c1",
            });
            expect(pages()[0]!.commonAnnotations["command"]).to.equal("thsm audit ksk");
          } finally {
            await pager.close();
          }
        },
      );
    },
  );
}
