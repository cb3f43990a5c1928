/**
 * @module Parses cluster.toml, the list of members and the only source of trusted public keys. The file
 * contains no secrets and is the same on every machine of a cluster.
 */
import { dirname, resolve } from "node:path";
import { HsmError, reasonOf } from "../errors.js";
import { Setting } from "../validation/setting.js";
import { maxParties } from "../util/threshold.js";
import { validated } from "../validation/validate.js";
import {
  ArrayMinSize,
  Equals,
  IsArray,
  IsBoolean,
  IsOptional,
  IsString,
  Matches,
  MaxLength,
} from "../validation/validators.js";
import { fromBase64url, toBase64url } from "../util/encoding.js";
import { IdentityPublicKey } from "./identity-key.js";
import { isLoopback, memberName, nkeyBytes, userNKey } from "./names.js";
import { parseToml, readSettings, settingsError } from "./settings-file.js";
import { keySettingsOf, type KeySettings } from "./key-settings.js";

export const roles = ["node", "client", "operator", "auditor"] as const;
export type Role = (typeof roles)[number];

/** A party that logs in to NATS, and may sign messages. */
export interface Member {
  readonly role: Role;
  readonly name: string;
  readonly identity: IdentityPublicKey;
  /** Public NKey of its NATS login. */
  readonly login: string;
  /** The node or client was permanently removed. Only older keys and messages may refer to it. */
  readonly retired: boolean;
}

/** A namespace of keys, and the clients that may use it. */
export interface Token {
  readonly name: string;
  readonly clients: readonly string[];
}

export class ClusterFile {
  @Setting("file format version; must be 1")
  @Equals(1)
  readonly version!: number;

  @Setting("the cluster's name")
  @Matches(memberName)
  readonly name!: string;

  @Setting("URLs of the NATS servers: tls://host:port, or nats://host:port for a loopback address")
  @IsArray()
  @ArrayMinSize(1)
  @Matches(/^(nats|tls):\/\/[^\s/@]+$/, {
    each: true,
    message: "servers must be addresses like nats://host:4222 or tls://host:4222",
  })
  readonly servers!: string[];

  @Setting("path of the CA certificate for the NATS servers")
  @IsOptional()
  @IsString()
  readonly tlsCa?: string;

  @Setting(
    "one section per node, in the order of their key shares; 2 to 32, not counting retired nodes",
  )
  @IsArray()
  readonly node!: object[];

  @Setting("one section per client")
  @IsArray()
  @ArrayMinSize(1)
  readonly client!: object[];

  @Setting("one section per token")
  @IsArray()
  @ArrayMinSize(1)
  readonly token!: object[];

  @Setting("one section per operator")
  @IsOptional()
  @IsArray()
  readonly operator?: object[];

  @Setting("one section per auditor")
  @IsOptional()
  @IsArray()
  readonly auditor?: object[];

  @Setting("with this section, the nodes generate, refresh and move keys without a dealer")
  @IsOptional()
  readonly keys?: object;
}

class MemberEntry {
  @Setting("the member's name, unique across all roles")
  @Matches(memberName)
  readonly name!: string;

  @Setting("public identity key, which verifies the member's messages")
  @Matches(/^[A-Za-z0-9_-]{43}$/)
  readonly identity!: string;

  @Setting("public NKey with which the member logs in to NATS")
  @Matches(userNKey)
  readonly login!: string;
}

export class NodeEntry extends MemberEntry {
  @Setting(
    "the member is permanently removed: it gets no login, key or token, but stays listed because the audit log names it",
    "false",
  )
  @IsOptional()
  @IsBoolean()
  readonly retired?: boolean;
}

/** A separate class, because validation errors include the class name. */
class ClientEntry extends NodeEntry {}

export class TokenEntry {
  // PKCS#11 pads labels to 32 bytes.
  @Setting("the token's PKCS#11 label, at most 32 characters")
  @Matches(memberName)
  @MaxLength(32)
  readonly name!: string;

  @Setting("names of the clients that may use the token's keys")
  @IsArray()
  @Matches(memberName, { each: true })
  readonly clients!: string[];
}

/** The members of a cluster, by name and by key. */
export class Cluster {
  readonly name: string;
  readonly servers: readonly string[];
  /** Absolute path of the CA file of the NATS servers, if they speak TLS. */
  readonly tlsCa: string | undefined;
  readonly members: readonly Member[];
  readonly tokens: readonly Token[];
  /** The section `[keys]`. Without it, clients deal keys. */
  readonly keys: KeySettings | undefined;
  readonly #byKeyId = new Map<string, Member>();

  /** @throws HsmError `ERR_INVALID_CONFIG` when a name or a key occurs twice. */
  constructor(file: ClusterFile, directory: string) {
    this.name = file.name;
    this.servers = file.servers;
    for (const server of file.servers) requireEncryption(server);
    this.tlsCa = file.tlsCa === undefined ? undefined : resolve(directory, file.tlsCa);
    this.members = roles.flatMap((role) =>
      (file[role] ?? []).map((entry, index) =>
        at(`${role} ${index + 1}`, () => member(role, entry)),
      ),
    );
    const parties = this.parties.length;
    // A single node would hold the whole key.
    if (parties < 2 || parties > maxParties) {
      throw new HsmError(
        "ERR_INVALID_CONFIG",
        `expected 2 to ${maxParties} nodes that are not retired, got ${parties}`,
      );
    }
    this.tokens = file.token.map((entry, index) =>
      at(`token ${index + 1}`, () => validated(TokenEntry, entry, "ERR_INVALID_CONFIG")),
    );
    const { keys } = file;
    this.keys = keys === undefined ? keys : at("keys", () => keySettingsOf(keys, parties));
    // Unique across roles, because the name also identifies the member's private NATS inbox.
    requireDistinct(this.members.map(({ name }) => `member name ${name}`));
    requireDistinct(this.members.map(({ login }) => `login ${login}`));
    requireDistinct(this.tokens.map(({ name }) => `token ${name}`));
    for (const one of this.members) {
      if (this.#byKeyId.has(one.identity.keyId)) {
        throw new HsmError(
          "ERR_INVALID_CONFIG",
          `${one.role} ${one.name}: another member has the same identity key`,
        );
      }
      this.#byKeyId.set(one.identity.keyId, one);
    }
    const identities = new Set(this.members.map(({ identity }) => identity.text));
    for (const { role, name, login } of this.members) {
      // The NATS server chooses what a login key signs, so with a shared key it could forge messages.
      if (identities.has(toBase64url(nkeyBytes(login)))) {
        throw new HsmError(
          "ERR_INVALID_CONFIG",
          `${role} ${name}: the login key must not also be used as an identity key`,
        );
      }
    }
    for (const { name, clients } of this.tokens) {
      for (const client of clients) {
        if (this.find("client", client) === undefined) {
          throw new HsmError("ERR_INVALID_CONFIG", `token ${name}: no client is named ${client}`);
        }
        if (this.find("client", client)?.retired === true) {
          throw new HsmError("ERR_INVALID_CONFIG", `token ${name}: client ${client} is retired`);
        }
      }
    }
  }

  /**
   * A member's TLS files. Undefined if the servers are on loopback addresses and do not use TLS.
   * @throws HsmError `ERR_INVALID_CONFIG` if a required setting is missing
   */
  tlsOf(own: {
    readonly tlsCert?: string | undefined;
    readonly tlsKey?: string | undefined;
  }): { caFile: string; certFile: string; keyFile: string } | undefined {
    const isEncrypted = this.servers.some((server) => server.startsWith("tls:"));
    const isWanted = isEncrypted || this.tlsCa !== undefined || own.tlsCert !== undefined;
    if (!isWanted) return undefined;
    const { tlsCert: certFile, tlsKey: keyFile } = own;
    if (this.tlsCa !== undefined && certFile !== undefined && keyFile !== undefined) {
      return { caFile: this.tlsCa, certFile, keyFile };
    }
    throw new HsmError(
      "ERR_INVALID_CONFIG",
      "the NATS servers use TLS and require a client certificate: set tlsCa in cluster.toml, and set tlsCert and tlsKey in the file that sets loginFile",
    );
  }

  find(role: Role, name: string): Member | undefined {
    return this.members.find((one) => one.role === role && one.name === name);
  }

  byKeyId(keyId: string): Member | undefined {
    return this.#byKeyId.get(keyId);
  }

  /** All nodes in file order, including retired ones, to which older keys refer. */
  get nodes(): readonly Member[] {
    return this.members.filter((one) => one.role === "node");
  }

  /** The nodes that a new key is dealt to, in the order of its shares. */
  get parties(): readonly Member[] {
    return this.nodes.filter(({ retired }) => !retired);
  }

  tokensOf(client: string): readonly Token[] {
    return this.tokens.filter(({ clients }) => clients.includes(client));
  }

  /** Whether a client may use the keys of a token: the one rule for nodes, clients and auditors. */
  mayUse(client: string, token: string): boolean {
    return this.tokensOf(client).some(({ name }) => name === token);
  }
}

/** @throws HsmError `ERR_INVALID_CONFIG`, `ERR_UNTRUSTED_FILE`, naming the file and the problem */
export async function readCluster(path: string): Promise<Cluster> {
  return parseCluster(await readSettings(path).catch((cause) => refuse(path, cause)), path);
}

/**
 * Parses `text` as the content of `path`, which need not exist yet.
 * @throws as `readCluster`
 */
export function parseCluster(text: string, path: string): Cluster {
  try {
    return new Cluster(
      validated(ClusterFile, parseToml(text), "ERR_INVALID_CONFIG"),
      dirname(path),
    );
  } catch (cause) {
    return refuse(path, cause);
  }
}

function refuse(path: string, cause: unknown): never {
  throw settingsError(path, cause);
}

/** Traffic that leaves the machine must be encrypted, and the server authenticated. */
function requireEncryption(server: string): void {
  const { protocol, hostname } = new URL(server);
  if (protocol === "tls:" || isLoopback(hostname)) return;
  throw new HsmError(
    "ERR_INVALID_CONFIG",
    `servers: ${server} is not a loopback address, so it must use tls://`,
  );
}

/** Prefixes errors with the entry's position. */
function at<T>(place: string, read: () => T): T {
  try {
    return read();
  } catch (cause) {
    throw new HsmError("ERR_INVALID_CONFIG", `${place}: ${reasonOf(cause)}`, { cause });
  }
}

function member(role: Role, entry: object): Member {
  const type = role === "node" ? NodeEntry : role === "client" ? ClientEntry : MemberEntry;
  const {
    name,
    identity,
    login,
    retired = false,
  }: NodeEntry = validated(type, entry, "ERR_INVALID_CONFIG");
  return {
    role,
    name,
    login,
    retired,
    identity: new IdentityPublicKey(fromBase64url(identity, "identity")),
  };
}

function requireDistinct(names: readonly string[]): void {
  const twice = names.find((name, index) => names.indexOf(name) !== index);
  if (twice !== undefined) throw new HsmError("ERR_INVALID_CONFIG", `${twice} occurs twice`);
}
