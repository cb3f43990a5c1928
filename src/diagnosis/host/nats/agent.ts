/** @module The agent of a NATS server: its files, its process, and the warnings that it has saved. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { agentFiles, readAgentConfig } from "../../../deployment/agent-config.js";
import { readAgentState } from "../../../deployment/agent-state.js";
import { readCluster } from "../../../identity/cluster.js";
import { checkCertificates } from "../files/certificates.js";
import { checkDirectory } from "../files/directories.js";
import type { DoctorRun } from "../doctor-run.js";
import { checkSecret } from "../files/files.js";
import { edit, runAs, shellQuote } from "../fix-commands.js";
import { asOwner, type Owner } from "../../../process/users.js";
import { processesOf } from "../services/processes.js";
import { checkReplaced } from "../services/replaced-files.js";
import { remedy } from "../../remedies.js";

/** `owner` is the server's user. */
export async function checkAgent(
  run: DoctorRun,
  dir: string,
  owner: Owner,
  hasUnits: boolean,
): Promise<void> {
  const [path, tls] = [
    join(dir, agentFiles.config),
    (name: string): string => join(dir, "tls", name),
  ];
  run.recordCheck(`${path} and the agent`);
  const rejoin = remedy("rejoin");
  const config = await asOwner(owner, () =>
    run.attempt("SETTING_WRONG", edit(path), () => readAgentConfig(path)),
  );
  await asOwner(owner, () =>
    run.attempt("SETTING_WRONG", rejoin, () => readCluster(join(dir, agentFiles.cluster))),
  );
  for (const login of [agentFiles.login, agentFiles.receiptLogin].map((name) => join(dir, name))) {
    if (existsSync(login)) await checkSecret(run, owner, login);
    else run.report("FILE_MISSING", `${login} does not exist, so the agent cannot log in`, rejoin);
  }
  if (config !== undefined)
    run.facts.add({ name: config.name, role: "server", configFile: path, owner });
  await checkDirectory(run, owner, { path: dir, setting: "for server.conf and rosters" });
  if (config?.tls === true) {
    await checkDirectory(run, owner, { path: tls(""), setting: "for renewed certificates" });
    const files = { certFile: tls("agent.crt"), keyFile: tls("server.key"), caFile: tls("ca.crt") };
    await asOwner(owner, () => checkCertificates(run, files, config.name, path));
  }
  const state = await asOwner(owner, () => readAgentState(dir));
  const running = (await processesOf("thsm-agent", path)).filter(
    ({ user }) => user.uid === owner.uid,
  );
  const isFrozen = running.some((one) => one.isFrozen);
  const restart = hasUnits
    ? "systemctl restart thsm-agent    # if it stops again: journalctl -u thsm-agent"
    : `${runAs(owner)}thsm-agent --config ${shellQuote(path)}`;
  if (state === undefined || isFrozen) {
    const text = `thsm-agent is ${isFrozen ? "frozen" : "not running"}. Signing continues, but this server admits no new member, keeps admitting retired ones, and gets no new certificates`;
    run.report("AGENT", text, restart);
  }
  for (const one of running) await checkReplaced(run, { ...one, name: "thsm-agent", restart });
  // The agent sends its warnings to the status itself.
  for (const text of run.isLight ? [] : (state?.warnings ?? []))
    run.report(
      "AGENT",
      `the agent reports for this server: ${text}`,
      `thsm --config ${shellQuote(path)} agent show`,
    );
}
