/**
 * Detects local faults that stop applications from signing although the cluster works: daemon, socket, PIN,
 * pkcs11.conf and Knot.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { access, constants, readFile, stat, statfs } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import {
  IdentityLock,
  readClientConfig,
  readConfig,
  type ClientConfig,
} from "../../client/index.js";
import { codeOf, reasonOf } from "../../errors.js";
import { readCluster } from "../../identity/cluster.js";
import { readText } from "../../identity/settings-file.js";
import { loadAddon } from "../../native/kernel.js";
import { IsOptional, IsString } from "../../validation/validators.js";
import { knotConfig } from "../../diagnosis/host/applications.js";
import { DaemonProbe } from "../../diagnosis/host/daemon-probe.js";
import {
  asOwner,
  currentUser,
  groupName,
  membersOf,
  userNamed,
  type Owner,
} from "../../process/users.js";
import { processesOf } from "../../diagnosis/host/processes.js";
import { knotFindings } from "./knot.js";
import type { Standing, StatusFinding } from "../../diagnosis/index.js";

class DaemonFile {
  @IsString() readonly socket!: string;
  @IsString() readonly client!: string;
  @IsString() readonly socketMode: string = "0600";
  @IsOptional() @IsString({ each: true }) readonly peers?: string | readonly string[];
}

/** With socket activation, systemd may have to start the daemon first. */
const daemonMs = 10_000;
/** An attempt counts as wrong until it has succeeded, so wait this long for a login in progress. */
const loginMs = 2000;
const standardDirectory = "/etc/thsm";
/** If this exists, Knot prefers it to knot.conf. */
const knotDatabase = "/var/lib/knot/confdb";
const enabledUnit = "/etc/systemd/system/sockets.target.wants/thsm-pkcs11d.socket";
/** These stop every application on the host. The others may stop only some, or none. */
const certainCodes = new Set(["daemon-away", "pin-locked", "login-impossible"]);
const doctor = "run thsm doctor as root";

/**
 * Empty unless `configFile` is a client's. Files that cannot be read are left to `thsm doctor`. Root checks the
 * client's files as `user`.
 */
export async function localFindings(
  configFile: string,
  user: Owner = currentUser(),
): Promise<StatusFinding[]> {
  const file = resolve(configFile);
  // Root can read knot.conf, but `user` cannot.
  const checksKnot = dirname(file) === standardDirectory && (await mayKnotUseToken());
  const { findings, tokens } = await asOwner(user, async () => {
    const config = await readClientConfig(file).catch(() => undefined);
    if (config === undefined) return { findings: [] };
    const checks = [pinFindings(config), daemonFindings(file, config, checksKnot)];
    const found = (await Promise.all(checks.map((check) => check.catch(() => [])))).flat();
    const module = dirname(file) === standardDirectory ? loadAddon().moduleConfig() : undefined;
    return { findings: found, tokens: module && "tokens" in module ? module.tokens : undefined };
  });
  // Knot's checks include a login, which would reset the count of wrong PINs.
  if (findings.length > 0 || tokens === undefined) return findings;
  return await knotFindings(knotConfig, tokens, file);
}

/** The cluster's verdict, corrected by what `localFindings` has found. */
export function withLocalFaults(standing: Standing, local: readonly StatusFinding[]): Standing {
  const faults = local.filter(({ code }) => code !== "knot-setup");
  if (faults.length === 0 || standing.signing === "fails") return standing;
  const isCertain = faults.some(({ code }) => certainCodes.has(code));
  const verdict = isCertain ? "NO SIGNING" : "CANNOT SEE WHETHER SIGNING WORKS";
  const codes = [...new Set(faults.map(({ code }) => code))].join(" ");
  const summary = `${standing.summary.replace(/^[^;]*/, verdict)}; this host: ${codes}`;
  return { ...standing, signing: isCertain ? "fails" : "unknown", summary };
}

async function pinFindings(config: ClientConfig): Promise<StatusFinding[]> {
  const lock = await IdentityLock.of(config);
  let state = await lock.pinState();
  for (const endMs = performance.now() + loginMs; state.wrong > 0 && performance.now() < endMs;) {
    await delay(50);
    state = await lock.pinState();
  }
  if (state.wrong === 0) return [];
  if (state.left === 0) {
    const text = `the PIN is locked, so no application on this host can log in: ${doctor} to find the wrong PIN, then run thsm pin unlock`;
    return [{ code: "pin-locked", text }];
  }
  const text = `the last login on this host had a wrong PIN (attempts left: ${state.left}), so an application may be unable to sign: ${doctor}`;
  return [{ code: "pin-wrong", text }];
}

async function daemonFindings(
  configFile: string,
  config: ClientConfig,
  checksKnot: boolean,
): Promise<StatusFinding[]> {
  const directory = dirname(configFile);
  const {
    socket,
    client,
    socketMode,
    peers = [],
  } = await readConfig(DaemonFile, join(directory, "pkcs11d.toml"), true);
  if (resolve(directory, client) !== configFile) return [];
  // Every client's directory has a pkcs11d.toml, also on a machine that uses only the command line or the library.
  if (!existsSync(socket) && !(directory === standardDirectory && (await isDaemonExpected())))
    return [];
  const { failure, isActivated } = await probe(socket);
  const fault = await moduleFault(directory, socket, config).catch(() => undefined);
  const findings: StatusFinding[] = [];
  if (failure !== undefined) {
    const text = `thsm-pkcs11d does not answer on ${socket} (${failure}), so no application on this host can sign: ${doctor}`;
    findings.push({ code: "daemon-away", text });
  }
  if (fault !== undefined) {
    const text = `applications on this host may find no token, because ${fault}: ${doctor}`;
    findings.push({ code: "module-config", text });
  }
  // This follows the probe, because systemd creates the daemon's directory when it starts the daemon.
  const countingError = failure === undefined ? await countingFault(config) : undefined;
  if (countingError !== undefined) {
    const text = `no application on this host can log in, because PIN attempts cannot be counted (${countingError}): ${doctor}`;
    findings.push({ code: "login-impossible", text });
  }
  const knot = checksKnot ? userNamed("knot") : undefined;
  const lockout =
    (knot && (await lockoutOf(knotConfig, knot.uid, socket, peers).catch(() => undefined))) ??
    (isActivated === false && peers.length === 0 ? await modeFault(socket, socketMode) : undefined);
  if (lockout !== undefined)
    findings.push({ code: "socket-closed", text: `${lockout}: ${doctor}` });
  return findings;
}

/** False for a Knot that is installed, but has not been configured for a token yet. */
async function mayKnotUseToken(): Promise<boolean> {
  const text = await readText(knotConfig).catch(() => undefined);
  return text === undefined || /^[^#\n]*(pkcs11|include)/m.test(text) || existsSync(knotDatabase);
}

/**
 * Returns a description of the problem if Knot runs as `uid`, uses our module and may not open the socket. On
 * Debian, the daemon's user cannot read knot.conf. In that case, Knot is assumed to use the module only if no
 * other application is in the socket's group.
 */
export async function lockoutOf(
  configFile: string,
  uid: number,
  socket: string,
  peers: string | readonly string[],
): Promise<string | undefined> {
  const { uid: owner, gid, mode } = await stat(socket);
  const running = await processesOf("knotd", configFile, knotConfig);
  const user = running.find((one) => one.user.uid === uid)?.user;
  if (user === undefined || uid === owner) return undefined;
  const isPeer = peers === "modes" || peers.includes(user.name);
  // The group's bits also show what an access control list grants to a peer.
  const bits = user.groups.includes(gid) ? 0o020 : isPeer ? 0o022 : 0;
  if ((mode & bits) !== 0) return undefined;
  const text = await readFile(configFile, "utf8").catch(() => undefined);
  const usesModule =
    text === undefined
      ? membersOf(gid).every((member) => member === owner || member === uid)
      : /^[^#\n]*libthsm-pkcs11/m.test(text);
  if (!usesModule) return undefined;
  return `Knot runs as ${user.name}, who may not connect to ${socket} (group ${groupName(gid)}, mode ${(mode & 0o777).toString(8)}), so it cannot sign with the token`;
}

/**
 * Returns why PIN attempts cannot be counted. Only the daemon's user can check this. Nothing is written, so
 * that `thsm status` never waits for a login or delays one.
 */
async function countingFault(config: ClientConfig): Promise<string | undefined> {
  const { identityFile, pinAttemptsFile = identityFile } = config;
  const identity = await stat(identityFile).catch(() => undefined);
  if (identity === undefined || identity.uid !== process.geteuid?.()) return undefined;
  const directory = dirname(pinAttemptsFile);
  try {
    await access(directory, constants.W_OK);
    // `access` tests the real user, who may be root. The group's bits also show what an access control list grants.
    const { uid, mode } = await stat(directory);
    if (identity.uid !== 0 && (mode & (uid === identity.uid ? 0o200 : 0o022)) === 0)
      return `${currentUser().name} cannot write to ${directory}`;
    await (await IdentityLock.of(config)).pinState();
    const { blocks, bavail } = await statfs(directory);
    return blocks > 0 && bavail === 0 ? `the disk of ${directory} is full` : undefined;
  } catch (error) {
    return reasonOf(error);
  }
}

/** The administrator has enabled the socket, or has added an application's user to its group. */
async function isDaemonExpected(): Promise<boolean> {
  return existsSync(enabledUnit) || /^thsm:[^:]*:\d+:./m.test(await readFile("/etc/group", "utf8"));
}

async function probe(socket: string): Promise<{ failure?: string; isActivated?: boolean }> {
  try {
    const daemon = await DaemonProbe.connect(socket, daemonMs);
    const { isActivated } = daemon;
    daemon.close();
    return { isActivated };
  } catch (error) {
    const code = codeOf(error);
    // Applications may have access even though the current user does not.
    if (code === "EACCES" || code === "ERR_REFUSED_BY_POLICY") return {};
    const isAbsent = code === "ENOENT" || code === "ECONNREFUSED";
    return { failure: isAbsent ? "nothing listens there" : reasonOf(error) };
  }
}

/** The group can connect only if both the socket's mode and `socketMode` allow it. */
async function modeFault(socket: string, socketMode: string): Promise<string | undefined> {
  const { mode } = await stat(socket);
  if (((mode ^ Number.parseInt(socketMode, 8)) & 0o020) === 0) return undefined;
  return `${socket} has mode ${(mode & 0o777).toString(8)}, but socketMode in pkcs11d.toml is ${socketMode}, so the socket's group may be unable to connect`;
}

/** Checks only the file that the module would read, and only if it is in the directory of client.toml. */
async function moduleFault(
  directory: string,
  socket: string,
  config: ClientConfig,
): Promise<string | undefined> {
  const found = loadAddon().moduleConfig();
  const { path } = found;
  if (dirname(resolve(path)) !== directory) return undefined;
  if ("why" in found) return found.why;
  if (found.socket !== socket)
    return `${path} has socket = ${found.socket}, but the daemon's is ${socket}`;
  const cluster = await readCluster(config.cluster);
  const unknownTokens = found.tokens.filter((token) => !cluster.mayUse(config.name, token));
  if (unknownTokens.length > 0)
    return `${path} has token = ${unknownTokens.join(", ")}, which this client may not use`;
  // A private socket is only for applications that run as the daemon's user.
  if (((await stat(socket)).mode & 0o066) === 0) return undefined;
  if (((await stat(path)).mode & 0o044) === 0) return `only its owner can read ${path}`;
  const isClosed = ((await stat(directory)).mode & 0o011) === 0;
  return isClosed ? `only its owner can enter ${directory}` : undefined;
}
