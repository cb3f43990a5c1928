/** @module The rules on NATS servers, their agents, and the certificates. */
import { agreedSettings, differingServers } from "../../../deployment/server-settings.js";
import { addressOf } from "../../../streams/connection/greetings.js";
import { knownVulnerabilities } from "../../../streams/connection/server-versions.js";
import type { StatusFinding, WarningCode } from "../../findings.js";
import { checkAgents, listAgents } from "../agents.js";
import { countServers } from "../reserves.js";
import { placeholder } from "../server-names.js";
import { describeStreams, findStreamFaults } from "../stream-status.js";
import type { View } from "../view.js";
import { listAnswering, note, type Findings, type Rule } from "./rule.js";

export const serverRules: readonly Rule[] = [
  checkServers,
  checkPermissions,
  checkAgents,
  checkCertificates,
  noteVersions,
  noteSettings,
];

export function movedAdvice(host: string): string {
  return `If a server has a new address, run thsm join --settings on ${host}, with a new bundle from thsm cluster bundle. Otherwise run thsm doctor`;
}

function warnOfServer(code: WarningCode, server: string, words: string): StatusFinding {
  // NATS has no name for a server that has been down since the stream's leader started.
  if (placeholder.test(server)) return { code, text: `one NATS server ${words}` };
  return { code, server, text: `NATS server ${server} ${words}` };
}

function* checkServers(view: View): Findings {
  const { stopped, behind, spare } = countServers(view);
  const offline = new Set(describeStreams(view).flatMap(({ away = [] }) => away));
  const absent = view.greetings.filter(({ absence }) => absence !== undefined);
  // A bundle's addresses may be outdated, but a server that the others miss too is down.
  const advice =
    view.role !== "operator" && offline.size === 0 ? `. ${movedAdvice("this host")}` : "";
  for (const { server, absence } of absent)
    yield warnOfServer("server-away", addressOf(server), `is unreachable: ${absence}${advice}`);
  const risk = spare === 0 ? ": signing stops if one more server fails" : "";
  for (const server of offline)
    yield warnOfServer("server-away", server, `is down or unreachable${risk}`);
  for (const { code, server = "" } of findStreamFaults(view)) {
    if (code === "server-away" && absent.length === 0)
      yield warnOfServer(
        code,
        server,
        "does not replicate the streams: run thsm doctor on its host",
      );
  }
  const words =
    "is running but stores nothing new, as after a full disk, a lowered limit or a broken link: run thsm doctor there, correct its findings, and restart nats-server";
  for (const server of stopped) yield warnOfServer("server-stopped", server, words);
  for (const server of behind)
    yield warnOfServer(
      "server-behind",
      server,
      "is behind: it has not yet replicated all messages",
    );
}

function* checkPermissions(view: View): Findings {
  const about = { code: "permission-denied", runOn: listAnswering(view) } as const;
  for (const what of view.denied) {
    const text = `NATS does not permit this client to ${what}: run thsm doctor on the NATS servers`;
    yield { ...about, text };
  }
  const text =
    "NATS allows fewer subscriptions than a node needs: remove max_subscriptions from server.conf, and restart the NATS servers";
  if (view.isLimited) yield { ...about, text };
}

function* checkCertificates({ overdueRenewals, expiries }: View): Findings {
  const code = "certificate-ends";
  for (const text of overdueRenewals) yield { code, text };
  for (const { kind, warning: text } of expiries)
    if (text) yield { code, text, ...(kind === "ca" && { cause: kind }) };
}

/** Only a note: a permanent warning would mask other alarms for those who cannot upgrade. */
function noteVersions({ serverVersion, greetings }: View): Findings {
  const versions = new Set([serverVersion, ...greetings.map(({ version }) => version)]);
  return [...versions].flatMap((one) => (one && knownVulnerabilities(one)) || []).map(note);
}

function noteSettings(view: View): Findings {
  const agents = listAgents(view);
  // Without a majority, any server will do to show the difference.
  const usual = view.plan ?? { ...agents[0], ...agreedSettings(agents, agents.length) };
  return differingServers(agents, usual, view.plan ? "the workstation" : "another server").map(
    note,
  );
}
