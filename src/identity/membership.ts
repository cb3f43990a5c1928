/** @module The members and tokens of a cluster at one time, and the rules that every such list must meet. */
import { HsmError, wrapError } from "../base/errors.js";
import { fromBase64url, toBase64url } from "../base/util/encoding.js";
import { maxParties } from "../base/util/threshold.js";
import { Setting } from "../base/validation/setting.js";
import { validated } from "../base/validation/validate.js";
import {
  IsArray,
  IsBoolean,
  IsOptional,
  Matches,
  MaxLength,
} from "../base/validation/validators.js";
import { IdentityPublicKey } from "./identity-key.js";
import { memberName, nkeyBytes, userNKey } from "./names.js";

export const roles = ["node", "client", "operator", "auditor"] as const;
export type Role = (typeof roles)[number];

/** A party that logs in to NATS, and may sign messages. */
export interface Member {
  readonly role: Role;
  readonly name: string;
  readonly identity: IdentityPublicKey;
  /** Public NKey of its NATS login. */
  readonly login: string;
  /** The member was permanently removed. Only older keys and messages may refer to it. */
  readonly retired: boolean;
  /** An auditor's login to the account with the mirrors. Only a roster lists it. */
  readonly archiver?: string;
  /** The node that took this retired node's place. */
  readonly replacedBy?: string;
  /** A replaced node that still works may log in until this time, so that it can reshare and erase its shares. */
  readonly loginUntil?: string;
}

/** A namespace of keys, and the clients that may use it. */
export interface Token {
  readonly name: string;
  readonly clients: readonly string[];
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

export class AuditorEntry extends MemberEntry {
  @Setting("public NKey with which an auditor logs in to manage mirrors; only with `[roster]`")
  @IsOptional()
  @Matches(userNKey)
  readonly archiver?: string;
}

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

/** The members, by name and by key. */
export class Membership {
  readonly members: readonly Member[];
  readonly tokens: readonly Token[];
  #byKeyId = new Map<string, Member>();

  /** @throws HsmError `ERR_INVALID_CONFIG` when a name or a key occurs twice. */
  constructor(members: readonly Member[], tokens: readonly Token[]) {
    this.members = members;
    this.tokens = tokens;
    const parties = this.parties.length;
    // A single node would hold the whole key.
    if (parties < 2 || parties > maxParties) {
      throw new HsmError(
        "ERR_INVALID_CONFIG",
        `expected 2 to ${maxParties} nodes that are not retired, got ${parties}`,
      );
    }
    // Unique across roles, because the name also identifies the member's private NATS inbox.
    requireDistinct(this.members.map(({ name }) => `member name ${name}`));
    const logins = members.flatMap(({ login, archiver }) =>
      archiver === undefined ? [login] : [login, archiver],
    );
    requireDistinct(logins.map((login) => `login ${login}`));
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

  protected replaceWith(other: Membership): void {
    Object.assign(this, { members: other.members, tokens: other.tokens });
    this.#byKeyId = other.#byKeyId;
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

  get partyNames(): string[] {
    return this.parties.map(({ name }) => name);
  }

  tokensOf(client: string): readonly Token[] {
    return this.tokens.filter(({ clients }) => clients.includes(client));
  }

  /** Whether a client may use the keys of a token: the one rule for nodes, clients and auditors. */
  mayUse(client: string, token: string): boolean {
    return this.tokensOf(client).some(({ name }) => name === token);
  }
}

/** Prefixes errors with the entry's position. */
export function at<T>(place: string, read: () => T): T {
  try {
    return read();
  } catch (cause) {
    throw wrapError("ERR_INVALID_CONFIG", place, cause);
  }
}

const entryOf = {
  node: NodeEntry,
  client: ClientEntry,
  operator: MemberEntry,
  auditor: AuditorEntry,
};

/** @throws HsmError `ERR_INVALID_CONFIG` */
export function parseMember(role: Role, entry: object): Member {
  const { name, identity, login, retired, archiver } = validated<NodeEntry & AuditorEntry>(
    entryOf[role],
    entry,
    "ERR_INVALID_CONFIG",
  );
  return {
    role,
    name,
    login,
    retired: retired === true,
    identity: new IdentityPublicKey(fromBase64url(identity, "identity")),
    ...(typeof archiver === "string" ? { archiver } : {}),
  };
}

/** Whether the NATS servers admit the member at this time. */
export function mayLogIn({ retired, loginUntil }: Member, nowMs: number): boolean {
  return !retired || (loginUntil !== undefined && nowMs < Date.parse(loginUntil));
}

function requireDistinct(names: readonly string[]): void {
  const twice = names.find((name, index) => names.indexOf(name) !== index);
  if (twice !== undefined) throw new HsmError("ERR_INVALID_CONFIG", `${twice} occurs twice`);
}
