/** @module The text of a signer's configuration, and of what its source and its secondaries need. Pure. */
import { join } from "node:path";
import { membersFile } from "./catalog.js";
import { signingSeconds } from "./control.js";
import { marks, secondariesGroup } from "./marks.js";
import { parentDelaySeconds } from "./running.js";
import { directoryIn, keyZones } from "./setup.js";

/** Each address is `ADDRESS`, `ADDRESS@PORT` or `ADDRESS@PORT@tls`. */
export interface Layout {
  readonly listen?: string;
  readonly peer?: string;
  /** This signer has the odd serials. */
  readonly second?: boolean;
  readonly source: readonly string[];
  readonly secondary: readonly string[];
  readonly parent: readonly string[];
  readonly catalog: readonly string[];
  readonly zone: readonly string[];
  /** These replace or extend the policy's settings. */
  readonly policy: Readonly<Record<string, string>>;
  readonly storage: string;
  readonly keystore: string;
  readonly hasLargeZone?: boolean;
}

/** The larger number fills an ECDSA request. Knot starts all threads whenever it touches a zone, which slows small ones. */
export const signingThreads = { usual: "32", large: "256" } as const;

/** Undefined leaves an item out. */
type Entry = Readonly<Record<string, string | false | undefined>>;

/** `knot` is the installed release, such as 30406. `former` is the text that this one replaces. */
export function signerConfig(layout: Layout, knot: number, former: string = ""): string {
  const { listen, peer, source, secondary, parent, catalog, storage } = layout;
  const [parity, hasSource] = [layout.second ? 1 : 0, source.length > 0];
  const hasRemotes = hasSource || secondary.length > 0;
  // Only the operator turns takeovers on for an existing pair.
  const isManual = former.includes("id: peer") && !former.includes(`comment: ${marks.takeover}`);
  const ownHost = listen?.split("@")[0];
  const keyed = (key: string, remote: Entry): Entry => ({
    ...remote,
    key,
    via: ownHost?.includes(":") === String(remote["address"]).includes(":") && ownHost,
  });
  const [sources, secondaries, parents] = [
    remotes("source", source),
    remotes("secondary", secondary),
    remotes("parent", parent),
  ];
  const inJournal = { "zonefile-load": "none", "zonefile-sync": "-1", "journal-content": "all" };
  const transferred = {
    master: idsOf(sources),
    ...inJournal,
    "retry-max-interval": "1m",
    // The signer keeps the last data while the source is down.
    "expire-min-interval": "3650d",
  };
  return [
    "# thsm knot setup has written this file. When you run it again, it keeps only the policy.\n",
    hasRemotes ? "include: *.tsig\n" : "",
    section("server", {
      [listen?.endsWith("@tls") ? "listen-tls" : "listen"]: listen?.replace(/@tls$/, ""),
      "async-start": "on",
      "automatic-acl": "on",
      // These releases can crash when several workers use the token. The only worker must not wait for a dead server again and again.
      ...((knot < 30_410 || (knot >= 30_500 && knot < 30_504)) && {
        "background-workers": "1",
        "remote-retry-delay": "30000",
      }),
    }),
    // From 3.6 on, this also ends a command that waits while Knot signs.
    section("control", { timeout: knot >= 30_600 && `${signingSeconds}` }),
    section("database", { storage: `"${storage}"` }),
    section("keystore", [{ id: "hsm", backend: "pkcs11", config: `"${layout.keystore}"` }]),
    section("remote", [
      // With EDNS, the source could shorten expire-min-interval.
      ...sources.map((one) => keyed("source", { ...one, "no-edns": "on" })),
      ...remotes("peer", peer ? [peer] : []).map((one) =>
        keyed("signers", { ...one, comment: isManual ? "thsm-no-takeover" : marks.takeover }),
      ),
      ...secondaries.map((one) => keyed("secondaries", one)),
      ...parents,
    ]),
    section(
      "remotes",
      secondary.length > 0 ? [{ id: secondariesGroup, remote: idsOf(secondaries) }] : [],
    ),
    // Without it, the secondaries log an error whenever they ask a signer that does not publish.
    section(
      "acl",
      secondary.length > 0 ? [{ id: "serials", remote: secondariesGroup, action: "query" }] : [],
    ),
    section("submission", [
      {
        id: "parent",
        parent: idsOf(parents),
        "check-interval": "10m",
        "parent-delay": `${parentDelaySeconds / 86_400}d`,
      },
    ]),
    section("policy", [
      { id: "threshold", ...policyFor(knot, former, layout.hasLargeZone), ...layout.policy },
    ]),
    section("template", [
      {
        id: "threshold",
        comment: marks.signer,
        storage: `"${storage}"`,
        "dnssec-signing": "on",
        "dnssec-policy": "threshold",
        ...(secondary.length > 0 && { acl: "serials", "serial-modulo": `${parity}/2` }),
        ...(hasSource
          ? { ...transferred, "ixfr-from-axfr": "on" }
          : { "zonefile-load": "difference", "zonefile-sync": "-1" }),
        // The changes that an operator can review after an incident.
        "journal-max-usage": "2G",
        "journal-max-depth": "10000",
      },
      // These zones must inherit nothing from the operator's default template.
      { id: "thsm-unsigned", storage: `"${storage}"` },
    ]),
    section("zone", [
      ...(peer ? keyZones : []).map((domain, index) =>
        index === parity
          ? {
              domain,
              template: "thsm-unsigned",
              file: `"${join(directoryIn(storage), "keys.zone")}"`,
              "zonefile-sync": "-1",
              "journal-content": "none",
              notify: "peer",
            }
          : { domain, template: "thsm-unsigned", ...transferred, master: "peer" },
      ),
      ...catalog.map((domain) => ({
        domain,
        template: "thsm-unsigned",
        comment: marks.catalog,
        ...transferred,
        notify: idsOf(secondaries),
      })),
      ...layout.zone.map((domain) => ({ domain, template: "threshold" })),
    ]),
    `include: "${join(directoryIn(storage), `*${membersFile}`)}"\n`,
  ].join("");
}

/** A former policy stays, because a forgotten flag must not change the algorithm or end a pause. */
export function policyFor(knot: number, former: string = "", hasLargeZone = false): Entry {
  // A number of threads that this function has chosen follows the zones.
  const edited = former.replace(/^ +signing-threads: (\d+) # thsm has chosen \1\n/m, "");
  const [, kept] = /^policy:\n.*\n([^]*?)^(?: +-|\w)/m.exec(edited) ?? [];
  const threads = signingThreads[hasLargeZone ? "large" : "usual"];
  return {
    // Earlier releases make one signature at a time, and in an outage each thread waits for its own timeout.
    "signing-threads": knot >= 30_302 && `${threads} # thsm has chosen ${threads}`,
    ...(kept
      ? Object.fromEntries(kept.matchAll(/^ +([\w-]+): *(.*)/gm).map((line) => line.slice(1)))
      : {
          comment: marks.automatic,
          manual: "on",
          keystore: "hsm",
          algorithm: "ecdsap256sha256",
          "zsk-lifetime": "30d",
          "propagation-delay": "1h",
          "dnskey-ttl": "1h",
          "rrsig-refresh": "7d",
          "delete-delay": "14d",
          "ksk-submission": "parent",
        }),
  };
}

export function sourceConfig(layout: Layout): string {
  const signers = signersOf(layout, "source");
  const [notify, [catalog]] = [idsOf(signers), layout.catalog];
  return [
    "include: source.tsig\n",
    section("server", { "automatic-acl": "on" }),
    section("remote", signers),
    section("template", [
      { id: "to-sign", notify, "catalog-role": catalog && "member", "catalog-zone": catalog },
    ]),
    section("zone", [
      ...layout.catalog.map((domain) => ({ domain, "catalog-role": "generate", notify })),
      ...layout.zone.map((domain) => ({ domain, template: "to-sign" })),
    ]),
  ].join("");
}

export function secondaryConfig(layout: Layout): string {
  const signers = signersOf(layout, "secondaries");
  const common = {
    master: idsOf(signers),
    "refresh-max-interval": "10m",
    "retry-max-interval": "1m",
  };
  return [
    "include: secondaries.tsig\n",
    section("server", { "automatic-acl": "on" }),
    section("remote", signers),
    section("template", [{ id: "signed", ...common, "dnssec-validation": "on" }]),
    section("zone", [
      ...layout.catalog.map((domain) => ({
        domain,
        ...common,
        "catalog-role": "interpret",
        "catalog-template": "signed",
      })),
      ...layout.zone.map((domain) => ({ domain, template: "signed" })),
    ]),
  ].join("");
}

function signersOf({ listen, peer, second }: Layout, key: string): Entry[] {
  const addresses = (second ? [peer, listen] : [listen, peer]).filter((one) => one !== undefined);
  return remotes("signer", addresses).map((one) => ({ ...one, key }));
}

function remotes(kind: string, addresses: readonly string[]): Entry[] {
  return addresses.map((address, index) => ({
    id: addresses.length > 1 ? `${kind}${index + 1}` : kind,
    address: address.replace(/@tls$/, ""),
    tls: address.endsWith("@tls") && "on",
  }));
}

function idsOf(entries: readonly Entry[]): string | false {
  return entries.length > 0 && `[${entries.map(({ id }) => id).join(", ")}]`;
}

function section(name: string, entries: Entry | Entry[]): string {
  const linesOf = (entry: Entry): string[] =>
    Object.entries(entry).flatMap(([item, value]) => (value ? `${item}: ${value}\n` : []));
  const body = Array.isArray(entries)
    ? entries.map((entry) => `  - ${linesOf(entry).join("    ")}`)
    : linesOf(entries).map((line) => `  ${line}`);
  return body.length > 0 ? `${name}:\n${body.join("")}` : "";
}
