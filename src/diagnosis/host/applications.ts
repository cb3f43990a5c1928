/** @module How the DNS software on this machine is configured to log in: its user, module, token and PIN. */
import { existsSync } from "node:fs";
import { stat } from "node:fs/promises";
import { basename, resolve } from "node:path";
import { unescape } from "node:querystring";
import { readText } from "../../identity/settings-file.js";
import { readerFor } from "./authors.js";
import { edit, runAs, shellQuote, chain, comment } from "./fix-commands.js";
import {
  asOwner,
  currentUser,
  packagedUser,
  userNamed,
  userOfGroup,
  type Owner,
} from "../../process/users.js";
import type { Pin } from "./pin.js";
import { ownProcesses, processesOf, type Running } from "./processes.js";
import type { DoctorRun } from "./doctor-run.js";
import { ownerOf } from "../../process/trust.js";

/** The settings of an entry in the section `policy` of knot.conf. */
export type KnotPolicy = ReadonlyMap<string, string>;

export interface Application {
  readonly name: string;
  /** The file that configures the application's token and module. */
  readonly configFile?: string;
  readonly user: Owner;
  readonly running?: Running | undefined;
  readonly restart?: string;
  readonly module?: string;
  /** Knot only: the zones that it signs with this keystore, each with its final dot. */
  readonly zones?: readonly string[];
  /** Knot only: the zones whose policy uses this keystore, but that it does not sign. */
  readonly unsigned?: readonly string[];
  /** Knot only: the zones whose policy has an offline KSK. */
  readonly offline?: readonly string[];
  /** Knot only: the policy of each of `zones`, if it names no other keystore. */
  readonly policies?: ReadonlyMap<string, KnotPolicy>;
  /** Knot only: a policy lists another keystore beside this one, as Knot 3.5 allows. */
  readonly hasOtherKeystore?: boolean;
  /** Knot only: other files may have further settings. */
  readonly hasIncludes?: boolean;
  /** Knot only: the directories of its databases. */
  readonly databases?: readonly string[];
  /** If undefined, the first token in pkcs11.conf is used. */
  readonly token?: string | undefined;
  /** The path of a PIN file, or the PIN itself. */
  readonly pin: string | Pin | undefined;
}

export const knotConfig = "/etc/knot/knot.conf";
export const knotRestart = "systemctl restart knot";
const supported = ["rsasha256", "rsasha512", "ecdsap256sha256", "ecdsap384sha384", "ed25519"];

/** Only the start of the file's name counts, because "softhsm" also contains "thsm". */
export function isOurModule(module: string): boolean {
  return /^(lib)?thsm/.test(basename(module));
}

/** Knot's only PKCS#11 keystore is also checked if it uses p11-kit, or if its module may be mistyped. */
function isOurKeystore(config: string, isOnly: boolean): boolean {
  const [, module] = /^pkcs11:\S* (\S.*)$/.exec(config) ?? [];
  if (module === undefined)
    return config.includes("libthsm") || (isOnly && !/softhsm/i.test(config));
  const isAbsent = module.startsWith("/") && !existsSync(module) && !/softhsm/i.test(module);
  return isOurModule(module) || (isOnly && (isAbsent || module.includes("p11-kit")));
}

/** Guesses which application reads a PIN file. If the file is group-readable, its user is that group's user. */
export async function readerOf(pinFile: string): Promise<Application> {
  const found = await stat(pinFile).catch(() => undefined);
  const byGroup = found && (found.mode & 0o040) !== 0 ? userOfGroup(found.gid) : undefined;
  const isOther = byGroup !== undefined && byGroup.uid !== 0;
  const user = isOther ? byGroup : (ownerOf([pinFile]) ?? currentUser());
  return { name: `the application that reads ${pinFile}`, user, pin: pinFile };
}

/** One application for each keystore that uses our module. */
export async function knotOf(
  run: DoctorRun,
  configFile: string,
  allowsSha1: boolean | undefined,
): Promise<Application[]> {
  run.recordCheck(`the keystores and policies in ${configFile}`);
  const reader = readerFor(run, configFile);
  if (reader === undefined) return [];
  const text = await asOwner(reader, () => readText(configFile));
  const items = parseKnot(text);
  const section = (name: string): Map<string, string>[] =>
    items.filter((one) => one.get("") === name);
  const stores = section("keystore").filter((one) => one.get("backend") === "pkcs11");
  const ours = stores.filter((one) => isOurKeystore(one.get("config") ?? "", stores.length === 1));
  if (ours.length === 0) {
    run.note(
      `did not try Knot's login: ${configFile} itself has no keystore with backend pkcs11 and libthsm-pkcs11.so`,
    );
    return [];
  }
  const [named = ""] = section("server")[0]?.get("user")?.split(":") ?? [];
  const all = await processesOf("knotd", configFile, knotConfig);
  const users = [userNamed(named) ?? packagedUser("knot", configFile, "/etc/knot"), reader];
  const { running: own, user } = ownProcesses(run, "knotd", all, reader, users);
  const running = own.find((one) => one.user.uid === user.uid);
  const restart = `${runAs(user)}knotc -c ${shellQuote(configFile)} conf-check && ${knotRestart}`;
  const find = (problem: string): void =>
    run.reportWithRestart("SETTING_WRONG", `${configFile}: ${problem}`, edit(configFile), restart);
  const [database] = section("database");
  const databases = Object.entries({ "kasp-db": "keys", "journal-db": "journal" }).map(
    ([name, usual]) =>
      resolve(database?.get("storage") ?? "/var/lib/knot", database?.get(name) ?? usual),
  );
  return ours.flatMap((store) => {
    const id = store.get("id") ?? "";
    const policies = section("policy").filter((one) =>
      one
        .get("keystore")
        ?.split(/[\s,[\]]+/)
        .includes(id),
    );
    if (policies.length === 0 && !/^include:/m.test(text)) {
      const problem = `${configFile}: no policy has keystore: ${id}, so Knot keeps its private keys on disk`;
      run.reportRisk("SETTING_WRONG", problem, edit(configFile), restart);
    }
    for (const policy of policies) {
      const algorithm = policy.get("algorithm")?.toLowerCase();
      if (algorithm === undefined || supported.includes(algorithm)) continue;
      const start = `policy ${policy.get("id")} has algorithm: ${algorithm}`;
      if (!algorithm.startsWith("rsasha1")) {
        find(`${start}, but the token supports only ${supported.join(", ")}`);
      } else if (allowsSha1 === false) {
        const problem = `${configFile}: ${start}, so the next key that Knot generates cannot sign: set allowSha1 = true in pkcs11d.toml`;
        run.reportWithRestart(
          "SETTING_WRONG",
          problem,
          edit("/etc/thsm/pkcs11d.toml"),
          "systemctl restart thsm-pkcs11d",
        );
      }
    }
    const [, uri, module] = /^pkcs11:(\S*) (\S.*)$/.exec(store.get("config") ?? "") ?? [];
    if (uri === undefined || module === undefined) {
      find(`the config of keystore ${id} must be "pkcs11:token=NAME;pin-source=FILE MODULE"`);
      return [];
    }
    const attribute = (name: string): string | undefined => {
      const found = uri.split(/[;?&]/).find((one) => one.startsWith(`${name}=`));
      return found && unescape(found.slice(name.length + 1));
    };
    const value = attribute("pin-value");
    const pin = value === undefined ? attribute("pin-source") : inline(value, configFile);
    if (pin === undefined)
      find(`the config of keystore ${id} has neither pin-source nor pin-value`);
    const token = attribute("token");
    const configured = section("zone").flatMap((zone) => {
      const wanted = zone.get("template") ?? "default";
      const template = section("template").find((one) => one.get("id") === wanted);
      const setting = (name: string): string | undefined => zone.get(name) ?? template?.get(name);
      const policy = policies.find((one) => one.get("id") === setting("dnssec-policy"));
      const isSigned = isOn(setting("dnssec-signing"));
      const domain = zone.get("domain")?.toLowerCase() ?? "";
      return policy !== undefined && /^(\w[\w./-]*|\.)$/.test(domain)
        ? {
            name: domain.replace(/\.?$/, "."),
            isSigned,
            policy,
            isOffline: isOn(policy.get("offline-ksk")),
          }
        : [];
    });
    return [
      {
        name: "Knot",
        configFile,
        user,
        running,
        restart,
        module,
        zones: configured.flatMap(({ name, isSigned }) => (isSigned ? name : [])),
        unsigned: configured.flatMap(({ name, isSigned }) => (isSigned ? [] : name)),
        offline: configured.flatMap(({ name, isOffline }) => (isOffline ? name : [])),
        policies: new Map(
          configured
            .filter(({ isSigned, policy }) => isSigned && !hasSeveralKeystores(policy))
            .map(({ name, policy }) => [name, policy]),
        ),
        hasOtherKeystore: policies.some(hasSeveralKeystores),
        databases,
        hasIncludes: /^include:/m.test(text),
        token,
        pin,
      },
    ];
  });
}

function hasSeveralKeystores(policy: KnotPolicy): boolean {
  return policy.get("keystore")?.includes(",") === true;
}

export function isOn(value: string = ""): boolean {
  return value === "on" || value === "true";
}

/** Parses Knot's simplified YAML into items. Each item stores its section's name under the key "". */
function parseKnot(text: string): Map<string, string>[] {
  const items: Map<string, string>[] = [];
  let section = "";
  for (const line of text.split("\n")) {
    const [, indent, dash, key, rest = ""] = /^([ \t]*)(- +)?([\w-]+):(.*)$/.exec(line) ?? [];
    if (key === undefined) continue;
    const isSection = indent === "" && dash === undefined;
    if (isSection) section = key;
    if (isSection || dash !== undefined) items.push(new Map([["", section]]));
    const value = /^\s*"([^"]*)"/.exec(rest)?.[1] ?? rest.split("#")[0]?.trim() ?? "";
    if (!isSection) items.at(-1)?.set(key, value);
  }
  return items;
}

/** One application for each repository of OpenDNSSEC that uses our module. */
export async function openDnssecOf(run: DoctorRun, configFile: string): Promise<Application[]> {
  const reader = readerFor(run, configFile);
  if (reader === undefined) return [];
  const xml = await asOwner(reader, () => readText(configFile));
  const text = xml.replaceAll(/<!--[^]*?(-->|$)/g, "");
  const user =
    reader.isAuthor === true ? reader : (userNamed(element(text, "User") ?? "") ?? reader);
  return text.split("<Repository ").flatMap((repository) => {
    const [module, pin] = [element(repository, "Module"), element(repository, "PIN")];
    if (module === undefined || !isOurModule(module)) return [];
    const token = element(repository, "TokenLabel");
    const given = pin === undefined ? undefined : inline(pin, configFile);
    return [{ name: "OpenDNSSEC", configFile, user, module, token, pin: given }];
  });
}

function element(xml: string, name: string): string | undefined {
  const [, text] = new RegExp(`<${name}>([^<]*)</${name}>`).exec(xml) ?? [];
  return text?.replaceAll("&lt;", "<").replaceAll("&gt;", ">").replaceAll("&amp;", "&");
}

function inline(text: string, configFile: string): Pin {
  return {
    text,
    source: configFile,
    command: chain(edit(configFile), comment("enter the current PIN")),
  };
}
