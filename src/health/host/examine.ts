/**
 * @module The doctor, as root runs it. Root finds this machine's configurations, has each checked in a process of its
 * service's user, checks systemd and the services' processes, and merges the findings.
 */
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { agentFiles } from "../../deployment/agent-config.js";
import { resolvePath } from "../../base/process/trust.js";
import { membersOf, userNamed, type Owner } from "../../base/process/users.js";
import { faults } from "../faults.js";
import { readStatus } from "../cluster/status.js";
import { runJob } from "../jobs/run-job.js";
import { clockLimitMs, reportWarnings } from "./cluster-view.js";
import { findConfigFiles, memberKinds, type ConfigFile } from "./config-files.js";
import { findUsers, usualUsersOf } from "./config-users.js";
import { DoctorRun, type Purpose } from "./doctor-run.js";
import { forecastDisks } from "./files/disk-forecast.js";
import { trySigning } from "./roles/client.js";
import { checkDaemon, type CheckedDaemon } from "./roles/daemon.js";
import { checkRole, type CheckedRole } from "./roles/role.js";
import { checkServer } from "./roles/server.js";
import { checkPlan } from "./roles/workstation.js";
import { checkP11Kit, installedModule, loadModule } from "./services/programs.js";
import { checkService, daemonConfig, findService } from "./services/supervision.js";
import { checkUnits } from "./services/units.js";
import { examineSigners, type Token } from "./signers.js";
import { checkModuleConfig, moduleConfigPath } from "./token/module-config.js";

export interface DoctorOptions {
  readonly pinSource?: string;
  readonly sign?: string;
  readonly module?: string;
  readonly forgetZone?: string;
}

interface Member extends CheckedRole {
  readonly path: string;
  readonly user: Owner;
  /** The daemon that uses this client. */
  readonly daemon?: CheckedDaemon & { readonly path: string };
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` if there is nothing to check, or nothing that a flag could apply to */
export async function examine(
  named: readonly string[],
  options: DoctorOptions,
  purpose: Purpose = "doctor",
): Promise<DoctorRun> {
  const run = new DoctorRun(purpose);
  const files = await findConfigFiles(run, named);
  const daemons = files.filter(
    (one) => one.kind === "daemon" && (purpose === "doctor" || isDaemonExpected(one)),
  );
  const members: Member[] = [];
  for (const file of files) {
    const { kind, path } = file;
    await run.check(path, async () => {
      if (kind === "server") await examineServer(run.of(kind), path);
      else if (kind === "plan") await examinePlan(run, path);
      else if (daemons.includes(file))
        members.push(...(await examineDaemon(run.of("daemon"), file)));
      else if (memberKinds.has(kind) && daemons.every((one) => one.clientFile !== path))
        members.push(...(await examineMember(run, file)));
    });
  }

  const member = members.find((one) => one.daemon) ?? members.find((one) => one.client);
  const modules =
    purpose === "doctor" || daemons.length > 0 ? files.filter(({ kind }) => kind === "module") : [];
  const token = await examineToken(run.of("module"), modules, members, member, options.module);
  // Knot may also run on a node's host without using the token.
  const isNameServer = named.length > 0 || member !== undefined || modules.length > 0;
  const installedKnot = files.find((one) => one.isInstalled)?.path;
  const pin = await examineSigners(
    run.of("signer"),
    isNameServer ? files : [],
    { ...token, installedKnot },
    options,
  );
  run.facts.hasApplication ||= run.facts.zones.length > 0 || hasApplicationUsers();
  if (options.sign !== undefined)
    await sign(run, member, options.sign, options.pinSource ? (pin ?? false) : pin);

  if (named.length === 0 || run.facts.units.size > 0)
    await run.check("the systemd units", () => checkUnits(run));
  if (named.length === 0) await forecastDisks(run);
  if (!run.isLight) await viewCluster(run, members);
  if (run.findings.every(({ code }) => faults[code].isRisk))
    for (const line of run.facts.logged) run.note(line);
  return run;
}

async function examineServer(run: DoctorRun, configFile: string): Promise<void> {
  const serverConf = join(dirname(configFile), agentFiles.serverConf);
  const [first, ...others] = findUsers(run, [configFile, serverConf], () =>
    usualUsersOf(configFile),
  );
  if (first === undefined) return;
  const server = await findService("nats-server", serverConf, [first, ...others]);
  const agent = await findService("thsm-agent", configFile, [server.user]);
  const checked = await runJob(server.user, checkServer, { server, agent }, run);
  if (checked.name !== undefined)
    run.facts.add({ name: checked.name, role: "server", configFile, owner: server.user });
  await checkService(run, agent, checked.agent);
  await checkService(run, server, checked.server);
}

async function examinePlan(run: DoctorRun, path: string): Promise<void> {
  const [user] = findUsers(run, [path]);
  if (user !== undefined) await runJob(user, checkPlan, path, run);
}

async function examineMember(run: DoctorRun, { kind, path }: ConfigFile): Promise<Member[]> {
  const [first, ...others] = findUsers(run, [path], () => usualUsersOf(path));
  if (first === undefined) return [];
  const service =
    kind === "node" ? await findService("thsm-node", path, [first, ...others]) : undefined;
  const member = await addMember(run, service?.user ?? first, { kind, path, service });
  if (service && member.name !== undefined)
    await checkService(run.of("node"), service, member.outage);
  return [member];
}

/** A daemon and its client have the same user. */
async function examineDaemon(run: DoctorRun, { path, clientFile }: ConfigFile): Promise<Member[]> {
  const paths = clientFile === undefined ? ([path] as const) : ([path, clientFile] as const);
  const [first, ...others] = findUsers(run, paths, () => usualUsersOf(clientFile ?? path));
  if (first === undefined) return [];
  const service = await findService("thsm-pkcs11d", path, [first, ...others]);
  const { user } = service;
  const member: Member =
    clientFile === undefined
      ? { path, user }
      : await addMember(run, user, { kind: "member", path: clientFile, service });
  const client = member.isConnected && member.client?.isGood ? member.client : undefined;
  const daemon = await runJob(user, checkDaemon, { service, client }, run);
  // With socket activation, the check has just started the daemon.
  await checkService(run, await findService("thsm-pkcs11d", path, [user]), daemon.outage);
  return [{ ...member, daemon: { ...daemon, path } }];
}

async function addMember(
  run: DoctorRun,
  user: Owner,
  input: Parameters<typeof checkRole>[0],
): Promise<Member> {
  const checked = await runJob(user, checkRole, input, run);
  const { name, role } = checked;
  if (name !== undefined && role !== undefined && role !== "provisioner")
    run.facts.add({ name, role, configFile: input.path, owner: user });
  return { ...checked, path: input.path, user };
}

/** Every client's directory has a pkcs11d.toml, also on a machine that uses only the command line or the library. */
function isDaemonExpected({ path, socket }: ConfigFile): boolean {
  if (socket !== undefined && existsSync(socket)) return true;
  const isEnabled = existsSync("/etc/systemd/system/sockets.target.wants/thsm-pkcs11d.socket");
  return path === daemonConfig && (isEnabled || hasApplicationUsers());
}

/** The administrator has added an application's user to the socket's group. */
function hasApplicationUsers(): boolean {
  const own = userNamed("thsm");
  return own !== undefined && membersOf(own.gid).some((uid) => uid !== own.uid);
}

/** Checks pkcs11.conf and the module. `main` is the client that applications use, and `module` is the flag's file. */
async function examineToken(
  run: DoctorRun,
  found: readonly ConfigFile[],
  members: readonly Member[],
  main: Member | undefined,
  module: string | undefined,
): Promise<Token> {
  const usual = moduleConfigPath();
  const paths = found.map(({ path }) => path);
  const daemonBeside = (path: string): Member | undefined =>
    members.find(({ daemon }) => daemon && dirname(daemon.path) === dirname(path));
  if (paths.length === 0 && main?.daemon && (daemonBeside(usual) || existsSync(usual)))
    paths.push(usual);
  const isValid = await run.passes("pkcs11.conf", async () => {
    for (const path of paths) {
      const { daemon, client } = daemonBeside(path) ?? main ?? {};
      const input = { path, socket: daemon?.config?.socket, tokens: client?.cluster?.ownTokens };
      const [user] = findUsers(run, [path]);
      if (user !== undefined) await runJob(user, checkModuleConfig, input, run);
    }
  });
  const file = module ?? installedModule();
  // A ceremony host has no application, and so needs no module.
  const isNeeded =
    module !== undefined || (paths.length > 0 && (existsSync(file) || hasApplicationUsers()));
  if (isNeeded)
    await run.check(
      "the module",
      async () => (await loadModule(run, file)) && !run.isLight && checkP11Kit(run),
    );
  else if (paths.length > 0)
    run.note("the PKCS#11 module is not installed, so only thsm can use the keys on this host");
  return {
    client: main?.client && { ...main.client, user: main.user },
    allowsSha1: main?.daemon?.config?.allowSha1,
    moduleConfig: paths.includes(usual) ? usual : (paths[0] ?? usual),
    loaded: isNeeded ? [resolvePath(file).real] : [],
    isClosed: !isValid || (main?.daemon !== undefined && main.daemon.isAnswering !== true),
  };
}

/** `pin` is false if --pin-source is unusable. */
async function sign(
  run: DoctorRun,
  member: Member | undefined,
  key: string,
  pin: string | false | undefined,
): Promise<void> {
  if (member?.client === undefined) {
    const text = "made no test signature: found no usable client.toml";
    run.report("UNCHECKED", text, "thsm doctor --sign KEY    # on the name server");
  } else if (
    !member.isConnected ||
    pin === false ||
    run.findings.some(({ code }) => code === "PIN_WRONG")
  ) {
    run.note("made no test signature: correct the findings first");
  } else {
    const input = { client: member.client, key, pin: pin ?? process.env["THSM_PIN"] };
    await run.check("a test signature", () => runJob(member.user, trySigning, input, run));
  }
}

/** One member is enough, because all see the same nodes. Auditors cannot send status probes, and clients see less. */
async function viewCluster(run: DoctorRun, members: readonly Member[]): Promise<void> {
  const [watcher] = ["operator", "auditor", "client"].flatMap((role) =>
    members.filter((one) => one.isConnected && one.role === role),
  );
  if (watcher === undefined) return;
  // The findings of this host are listed already. Without its zones, its standby would seem to be alone.
  const own = run.facts.residents.map((one) => run.facts.reportOf(one, []));
  const input = { configFile: watcher.path, own, clockLimitMs, isQuick: run.purpose === "failure" };
  run.recordCheck("the status of the cluster");
  await run.check("the status of the cluster", async () =>
    reportWarnings(run, await runJob(watcher.user, readStatus, input)),
  );
}
