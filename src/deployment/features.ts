/**
 * @module The features that a cluster from an earlier release may lack. `thsm cluster upgrade`, `cluster new`, `join`, status,
 * the doctor, the checks of releases and the manual all read this table, so a new feature needs one row.
 */
import type { Cluster } from "../identity/cluster.js";
import { productionDelayDays, type RosterChange } from "../identity/roster-change.js";
import { canSync } from "../streams/connection/server-versions.js";
import { isRotated, rotatedStreams } from "../streams/layout/eviction.js";
import type { StreamUsage } from "../streams/layout/stream-usage.js";
import { serverSettingsOf, type ClusterPlan } from "./cluster-plan.js";
import type { HostRole } from "./layouts.js";
import { isComplete, type CommonSettings } from "./server-settings.js";

/** What one host knows. The optional facts need the workstation, or a connection. */
export interface FeatureFacts {
  readonly role: HostRole | "workstation";
  readonly cluster: Pick<Cluster, "roster" | "keys" | "servers">;
  /** This role's configuration files, by name. */
  readonly files: Readonly<Record<string, Readonly<Record<string, unknown>>>>;
  /** The role's directory has an identity.json that belongs to no other role. */
  readonly hasIdentityFile?: boolean;
  readonly plan?: ClusterPlan | undefined;
  readonly hasRoundTags?: boolean | undefined;
  readonly agents?: readonly CommonSettings[] | undefined;
  readonly natsVersion?: string | undefined;
  readonly hasConstantTime?: boolean;
  readonly streams?:
    | readonly (Omit<StreamUsage, "since"> & {
        readonly stream: string;
        readonly deniesPurge?: boolean;
      })[]
    | undefined;
  /** There are archiving auditors, and their receipts are current. */
  readonly isArchived?: boolean | undefined;
}

/** It has one of `setting`, `command` and `manual`. */
export interface FeatureStep {
  /** `host` stands for every role but the workstation. */
  readonly on: FeatureFacts["role"] | "host";
  /** Undefined if this host cannot tell. */
  readonly isDone: (facts: FeatureFacts) => boolean | undefined;
  /** Why the step would do harm on this host now, and what to do. */
  readonly obstacle?: (facts: FeatureFacts) => string | false;
  /** A new host starts with a value of `true`, and takes a number from its bundle. */
  readonly setting?: {
    readonly file: string;
    readonly name: string;
    readonly value: true | number;
  };
  /** A command of `thsm` that can be repeated, and that obtains any approval itself. */
  readonly command?: string;
  readonly manual?: string;
}

export interface Feature {
  readonly name: string;
  /** The first release that has it. Turning it on ends the return to earlier ones, or only does so if `endsReturnIf`. */
  readonly release: string;
  readonly endsReturnIf?: string;
  readonly effect: string;
  /** The protection that it gives up. */
  readonly weakens?: string;
  /** The feature that must be on first. Default: `roster`. */
  readonly needs?: string;
  /** Earlier releases reject a roster with one of these. */
  readonly rosterFields?: readonly (keyof RosterChange)[];
  readonly steps: readonly FeatureStep[];
}

function setting(
  on: HostRole,
  file: string,
  name: string,
  value: true | number = true,
): FeatureStep {
  // The clients' settings give a protection up, so only they are off if their line is missing.
  const byDefault = on !== "client";
  return {
    on,
    setting: { file, name, value },
    isDone: ({ files }) => files[file] && Boolean(files[file][name] ?? byDefault),
  };
}

function change(flags: string, isDone: FeatureStep["isDone"]): FeatureStep {
  return { on: "workstation", command: `cluster change ${flags}`, isDone };
}

/** A stream that refuses depends on trimming, or signing stops. */
function whyNotRefuse({ cluster, streams = [], isArchived }: FeatureFacts): string | false {
  if (!isArchived) return "first let an auditor archive, until thsm status has no warning of that";
  const rotated = streams.filter(({ stream }) => isRotated(stream));
  if (rotated.length < rotatedStreams.length) return "the streams cannot be read: run thsm status";
  if (cluster.servers.length > 1 && rotated.some((one) => one.deniesPurge))
    return "streams from before the roster cannot be trimmed safely while a server is down";
  return (
    rotated.some(({ bytes, maxBytes }) => 2 * bytes >= maxBytes) &&
    "first enlarge the streams with thsm agent set --storage, until they are less than half full"
  );
}

export const serverSettingsFeature: Feature = {
  name: "serverSettings",
  release: "0.6.0",
  endsReturnIf: "the retention is not 30d",
  effect: "a new or replaced NATS server gets the settings of the present ones",
  steps: [change("--server-settings", ({ plan }) => plan && isComplete(plan.serverSettings))],
};

export const features: readonly Feature[] = [
  {
    name: "roster",
    release: "0.3.0",
    effect: "members change without restarts, and the audit log is archived",
    steps: [
      {
        on: "workstation",
        manual: "follow docs/install/older-clusters.md, “Migrate to a roster”",
        isDone: ({ cluster }) => cluster.roster !== undefined,
      },
    ],
  },
  {
    name: "dealerless",
    release: "0.3.0",
    effect: "the nodes generate and move keys without a dealer",
    steps: [
      change("--dealerless", ({ plan }) => plan && plan.keys !== undefined),
      {
        on: "host",
        manual: "run thsm join --settings with the workstation's new bundle",
        isDone: ({ cluster }) => cluster.keys !== undefined,
      },
    ],
  },
  {
    name: "destroyDelayDays",
    release: "0.3.0",
    effect: "a destroyed key can be revived for some days",
    steps: [
      setting("node", "node.toml", "destroyDelayDays", productionDelayDays),
      change(
        `--destroy-delay ${productionDelayDays}`,
        ({ plan }) => plan && plan.destroyDelayDays !== 0,
      ),
    ],
  },
  {
    name: "stayUnlocked",
    release: "0.3.0",
    effect: "the daemon moves and refreshes keys while no application is logged in",
    weakens: "the client's identity key stays in the daemon's memory after the last logout",
    steps: [setting("client", "pkcs11d.toml", "stayUnlocked")],
  },
  {
    name: "syncAlways",
    release: "0.3.0",
    effect: "a power failure loses no acknowledged message",
    steps: [
      {
        ...setting("server", "agent.toml", "syncAlways"),
        obstacle: ({ natsVersion = "" }) => !canSync(natsVersion) && "first upgrade nats-server",
      },
    ],
  },
  {
    name: "refuse",
    release: "0.4.0",
    effect: "a full stream stops signing, instead of dropping entries of the audit log",
    steps: [
      {
        on: "server",
        command: "agent set --when-full refuse",
        isDone: ({ files: { "agent.toml": own }, agents }) =>
          (own ? [own] : agents)?.every(({ whenFull }) => whenFull !== "evict"),
        obstacle: whyNotRefuse,
      },
      {
        ...change(
          "--when-full refuse",
          ({ plan }) => plan && serverSettingsOf(plan).whenFull !== "evict",
        ),
        obstacle: whyNotRefuse,
      },
    ],
  },
  {
    name: "automaticBackups",
    release: "0.4.0",
    effect: "each new key gets a backup, if the cluster has custodians",
    weakens: "enough custodians can then obtain those keys without the nodes",
    steps: [setting("client", "client.toml", "automaticBackups")],
  },
  {
    name: "requireConstantTime",
    release: "0.4.0",
    effect: "a node refuses ECDSA without constant-time arithmetic",
    steps: [
      {
        ...setting("node", "node.toml", "requireConstantTime"),
        obstacle: ({ hasConstantTime }) =>
          !hasConstantTime && "this node would refuse ECDSA: first install a build for its machine",
      },
    ],
  },
  {
    name: "roundTags",
    release: "0.5.0",
    effect: "copies of the nodes' identity keys cannot reveal an ECDSA key",
    steps: [
      {
        on: "client",
        command: "key refresh --require-tags",
        isDone: (facts) => facts.hasRoundTags,
      },
    ],
  },
  {
    name: "rosterCustodians",
    release: "0.5.0",
    effect: "no host can miss a change of the custodians",
    needs: "dealerless",
    rosterFields: ["custodians", "custodianThreshold", "bundle"],
    steps: [change("--roster-custodians", ({ cluster }) => Boolean(cluster.roster?.custodians))],
  },
  {
    name: "backupCopies",
    release: "0.5.0",
    effect: "the archiving auditors keep a copy of every backup",
    rosterFields: ["backupCopies"],
    steps: [change("--backup-copies", ({ cluster }) => Boolean(cluster.roster?.backupCopies))],
  },
  {
    name: "dealers",
    release: "0.5.0",
    effect: "only the listed clients may deal keys",
    rosterFields: ["dealers", "anyDealer"],
    // A new cluster has no such list either.
    steps: [],
  },
  serverSettingsFeature,
  {
    name: "identityInVault",
    release: "0.6.0",
    effect:
      "later copies of a node's configuration directory have no secret, but earlier ones stay valid until you replace the node",
    steps: [
      {
        on: "node",
        // It stops the node, so administrators who upgrade at the same time must not all take it.
        manual: "run thsm node move-identity when the cluster can spare that node",
        isDone: ({ files: { "node.toml": own }, hasIdentityFile }) =>
          own && own["identityFile"] === undefined && !hasIdentityFile,
      },
    ],
  },
];
