/**
 * @module The shapes of the client's public face: what programs, the command line and the PKCS#11
 * daemon see. Types, and the lists that some of them are made of.
 */
import type { Custodian } from "../identity/custodian.js";
import type { PinState } from "../identity/pin-attempts.js";
import { keyStates, type KeyState } from "../keys/key-life.js";
import {
  encodings,
  hashes,
  keyAlgorithms,
  type Encoding,
  type Hash,
  type KeyAlgorithm,
} from "../scheme/index.js";
import type { ClientFigures } from "./figures.js";

export { encodings, hashes, keyAlgorithms, keyStates };
export type { ClientFigures, Custodian, Encoding, Hash, KeyAlgorithm, KeyState, PinState };

/** What to sign: always something every node can rebuild and judge. */
export interface SignInput {
  /** The key's id: 32 lower-case hex digits. */
  readonly keyId: string;
  readonly encoding: Exclude<Encoding, "decrypt">;
  /** The digest's algorithm. Absent for "pkcs1v15-opaque", "raw" and "eddsa", and for "ecdsa" where nobody knows it. */
  readonly hash?: Hash;
  /**
   * The digest (its length fits `hash`); for "pkcs1v15-opaque" the bytes to pad; for "raw" the
   * whole block of the modulus' length; for "eddsa" the message itself, at most 64 KiB.
   */
  readonly data: Uint8Array;
  /** For "pss": bytes of salt, 0…64; default the hash's length. */
  readonly saltLength?: number;
}

/** How a message becomes the number that is encrypted (RFC 8017 section 7). */
export interface Padding {
  readonly padding: "pkcs1v15" | "oaep" | "none";
  /** For "oaep": the label's hash. */
  readonly hash?: Hash;
  /** For "oaep": the mask's hash; default `hash`. */
  readonly maskHash?: Hash;
  /** For "oaep"; default empty. */
  readonly label?: Uint8Array;
}

/** What to decrypt. */
export interface DecryptInput extends Padding {
  readonly keyId: string;
  /** As long as the modulus. */
  readonly ciphertext: Uint8Array;
}

export interface CallOptions {
  /** Stop waiting: the call ends in `ERR_ABORTED`. */
  readonly signal?: AbortSignal;
  /** Stop waiting after so many milliseconds: `ERR_QUORUM_NOT_REACHED` or `ERR_DEADLINE`. */
  readonly timeoutMs?: number;
}

/**
 * What the nodes will do with a key. Each node enforces it by itself. A key that decrypts can be made
 * to sign anything, because its ciphertexts are blinded: with "decrypt" there is either nothing else
 * or "raw" as well, which says the same.
 */
export interface KeyPolicy {
  readonly encodings: readonly Encoding[];
  readonly hashes: readonly Hash[];
  /** Most inputs in one request, 1…64. */
  readonly maxInputs: number;
  /** When nodes attach share proofs. */
  readonly proofs: "on-failure" | "always";
  /** Clients of the token that may sign; absent: all of them. */
  readonly clients?: readonly string[];
  /** Absent: no limit. */
  readonly rate?: RateLimit;
  /** Of an Ed25519 key: it signs nothing but record sets of this zone of the DNS, `example.com.`. Absent: anything. */
  readonly zone?: string;
}

/** How much each node signs: so many signatures at once, and as many again in each period. */
export interface RateLimit {
  readonly signatures: number;
  readonly perSeconds: number;
}

/** The public record of a key. */
export interface KeyInfo {
  /** 32 lower-case hex digits. */
  readonly keyId: string;
  readonly token: string;
  /** For people; need not be unique. */
  readonly label: string;
  /** PKCS#11's CKA_ID, 1…255 bytes. */
  readonly id: Uint8Array;
  readonly algorithm: KeyAlgorithm;
  /** 0 for an elliptic key. */
  readonly modulusBits: number;
  /** Big-endian, exactly modulusBits/8 bytes. */
  readonly modulus: Uint8Array;
  /** Big-endian, no leading zeros; empty for an elliptic key. */
  readonly publicExponent: Uint8Array;
  /** Of an elliptic key: 32 bytes of RFC 8032 for "ed25519", 65 of X9.62 (uncompressed) for "p256". */
  readonly point?: Uint8Array;
  readonly threshold: number;
  /** How many of its nodes may be stolen, and it stays secret: k−1, of a P-256 key (k−1)/2. */
  readonly mayBeStolen: number;
  /** Node names; party i is at index i−1. */
  readonly parties: readonly string[];
  /** Nodes without a share of it until it is dealt anew: away when it was dealt, added later, or retired. */
  readonly lacking: readonly string[];
  /** Nodes that have not said that they keep to the policy's zone: those of earlier releases sign anything with the key. */
  readonly ignoringZone?: readonly string[];
  /** Which sharing of the key signs: 0 at first, more each time that it is dealt anew. */
  readonly epoch: number;
  /** When its present shares were made: RFC 3339. */
  readonly dealtAt: string;
  /** Nodes that still have shares of earlier ones. */
  readonly older: readonly { readonly epoch: number; readonly nodes: readonly string[] }[];
  readonly policy: KeyPolicy;
  readonly state: KeyState;
  /** RFC 3339, by the dealer's clock. */
  readonly createdAt: string;
  /** PKCS#11's public half where it has names of its own; what is absent it shares with the private one. */
  readonly publicNames?: Names;
  /** A program has destroyed the public half. */
  readonly isPublicRemoved?: boolean;
  /** It was made elsewhere: whoever has kept a copy signs without the nodes. */
  readonly isImported?: boolean;
  /** Programs cannot destroy it, and only node administrators erase its shares. */
  readonly isUndestroyable?: boolean;
  /** It ends with this session of a program. */
  readonly owner?: string;
  /** Clients for which it is gone: their programs have destroyed it. */
  readonly letGo?: readonly string[];
  /** RFC 3339: when it is destroyed, because it was let go, or is a session's that was not heard of again. */
  readonly ends?: string;
  /** Absent for a key that only its nodes can sign with, and nobody can bring back. */
  readonly backup?: KeyBackup;
}

/** A backup that is on record, whatever became of its key. */
export interface RecordedBackup extends KeyBackup {
  readonly keyId: string;
  readonly label: string;
  readonly keyState: KeyState;
  /** DER of the SubjectPublicKeyInfo, base64url. */
  readonly publicKey: string;
  /**
   * `present`: the key's newest; `older`: it has a newer one, and this opens it all the same; `unfinished`: the dealing
   * that it was made with was given up, and perhaps the file was never written.
   */
  readonly state: "present" | "older" | "unfinished";
}

/** What makes a key a session's: it is destroyed when nobody has put off its end. */
export interface KeyBond {
  /** 32 hex digits, a dot, a number: a program and its session. */
  readonly owner: string;
  readonly ends: Date;
}

export type KeyHalf = "public" | "private";

export interface RelabelOptions extends CallOptions {
  /** Only this half; absent: both. */
  readonly half?: KeyHalf;
}

export interface GenerateKeyOptions extends CallOptions {
  readonly token: string;
  readonly label: string;
  /** CKA_ID; default 20 random bytes. */
  readonly id?: Uint8Array;
  /** Default "rsa". */
  readonly algorithm?: KeyAlgorithm;
  /** For "rsa" alone: 1024, 2048, 3072 or 4096; default 2048. */
  readonly modulusBits?: number;
  readonly policy?: Partial<KeyPolicy>;
  /** Where PKCS#11's public half is called something else. */
  readonly publicNames?: Names;
  /** A session key: absent for one that stays. */
  readonly bond?: KeyBond;
  /**
   * After a destruction, the nodes keep their shares until their administrators erase them. That needs a deletion delay
   * on every node. Without one, `true` is refused and "if-possible" is ignored.
   */
  readonly isUndestroyable?: boolean | "if-possible";
  /**
   * 16 random bytes that name this wish. A second call with the same bytes, also from another
   * process, finds the first one's key instead of making another.
   */
  readonly operationId?: Uint8Array;
  /** Who shall be able to bring the key back without the nodes. */
  readonly backup?: BackupWish;
  readonly onProgress?: (progress: KeygenProgress) => void;
}

/** A key is sealed to custodians while it is dealt. Without the backup that was asked for no key is made. */
export interface BackupWish {
  /** 2 to 16. */
  readonly custodians: readonly Custodian[];
  /** How many of them open it together, at least 2; default a majority. */
  readonly opening?: number;
  /** Where the file is written: safe to be copied anywhere. */
  readonly directory: string;
}

/** Who can open a key without its nodes, as far as the record shows. */
export interface KeyBackup {
  /** SHA-256 of the file. */
  readonly hash: string;
  readonly opening: number;
  readonly custodians: readonly Custodian[];
  readonly time: string;
}

/** A key that was made elsewhere. */
export interface ImportKeyOptions extends Pick<
  GenerateKeyOptions,
  | "token"
  | "label"
  | "id"
  | "policy"
  | "publicNames"
  | "isUndestroyable"
  | "backup"
  | "onProgress"
  | keyof CallOptions
> {
  /** With the private key: BIND's K*.private, PEM, or DER; "-" is standard input. This process never reads it. */
  readonly file: string;
  /** Asked for the passphrase when the file is encrypted. */
  readonly passphrase?: () => Promise<string>;
  /** Take a modulus of fewer than 2048 bits, too, but no fewer than 1024. */
  readonly allowShort?: boolean;
  /** The tag that its DNSKEY must have. */
  readonly keyTag?: number;
}

/** What signatures in a zone name a key by. */
export interface DnskeyInfo {
  /** Absent where no file says whose key it is. */
  readonly zone?: string;
  /** 257 for a KSK, 256 for a ZSK. */
  readonly flags: number;
  /** DNSSEC's number. */
  readonly algorithm: number;
  readonly keyTag: number;
}

export interface ImportedKey {
  readonly key: KeyInfo;
  /** Its DNSKEY record; more than one when no file says which of them the zone has. */
  readonly dnskeys: readonly DnskeyInfo[];
  /** Files in which the private key was seen. Whoever reads one signs without the nodes. */
  readonly copies: readonly string[];
}

/** Where a key generation stands. `done` of `total` is set where there is something to count. */
export interface KeygenProgress {
  readonly step: "primes" | "propose" | "ready" | "deal" | "accepted" | "test" | "active";
  readonly done?: number;
  readonly total?: number;
}

/** Who shall hold a key from now on. */
export interface RedealWish {
  readonly keyId: string;
  /** Node names, without those that are retired. */
  readonly nodes: readonly string[];
  /** How many of them sign; default as now, or a majority where that is no choice for so many. */
  readonly threshold?: number;
  /** The clients of the token that may sign from then on; default as now. All holders must approve a change. */
  readonly clients?: readonly string[];
}

/** What the administrators of these nodes type to approve the requests that await them. */
export interface ApprovalFingerprint {
  readonly nodes: readonly string[];
  readonly fingerprint: string;
}

export interface RedealOptions extends CallOptions {
  readonly wishes: readonly RedealWish[];
  /** What the operators of the nodes read when they are asked. */
  readonly reason: string;
  /** Holders that are gone with their disks: nobody waits until they have erased their shares. Retired ones always are. */
  readonly lost?: readonly string[];
  /** Clients of the token that need not know: they fail with the key until they follow. */
  readonly without?: readonly string[];
  /** Who shall be able to bring the keys back without the nodes: all holders have to approve that. */
  readonly backup?: BackupWish;
  /** How long holders have to approve; default an hour. */
  readonly timeoutMs?: number;
  readonly onProgress?: (progress: RedealProgress) => void;
  /** Called when the requests are published, and again when a node has fewer of them left to approve. */
  readonly onFingerprint?: (approval: ApprovalFingerprint) => void;
}

/** What custodians are asked, as it went to a file. */
export interface WrittenRequest {
  readonly file: string;
  readonly content: Uint8Array;
  readonly fingerprint: string;
}

/** Keys that come out of backups, with custodians in the place of holders. */
export interface RestoreOptions extends Omit<RedealOptions, "wishes" | "backup"> {
  /** Files that `BackupWish` has written, one a key. */
  readonly backups: readonly string[];
  /** To whom; default to all nodes, and as many sign as did. */
  readonly nodes?: readonly string[];
  readonly threshold?: number;
  /** Where the request for the custodians is written, and where their answers are looked for. */
  readonly exchange: string;
  /** Once the request is there. Each custodian compares the fingerprint. */
  readonly onRequest?: (request: WrittenRequest) => void;
  /** What else its user should know: that an answer is of no use, say, and why. */
  readonly onRemark?: (text: string) => void;
  /** End when the keys were put together: they would come back. Nobody gets a share. */
  readonly isRehearsal?: boolean;
  /** Take keys, too, that the streams know nothing of: as new ones, for all nodes. */
  readonly asNew?: boolean;
  /** Of `backups` those whose keys come back in the same way although they were destroyed. */
  readonly revived?: readonly string[];
  /** Of those: their token and the clients of it that may sign, if not as before. */
  readonly token?: string;
  readonly clients?: readonly string[];
}

/** Where one of the keys stands. */
export interface RedealProgress {
  readonly keyId: string;
  /** Names the wish on the nodes' consoles. */
  readonly hash: string;
  readonly step: "proposed" | "approved" | "vouched" | "given" | "dealt" | "accepted" | "active";
  /** Nodes that have done the step; of `vouched`, custodians. */
  readonly nodes: readonly string[];
  /** How many it takes. */
  readonly total: number;
  /** Of `proposed` and `approved`: who may still approve. */
  readonly open: readonly string[];
}

/** What is left of a key's older shares. */
export interface OpenReceipts {
  /** Nodes that still have to erase theirs. */
  readonly pending: readonly string[];
  /** Nodes for whom these wait: they have not confirmed their new ones. */
  readonly unconfirmed: readonly string[];
}

/** What became of the wish for one key. It signs in any case. */
export interface RedealResult extends OpenReceipts {
  readonly keyId: string;
  /** Of a key that came back as a new one, or was to: which it was. */
  readonly formerly?: string;
  /** It was put together for a try, and is what it was. */
  readonly isRehearsed?: true;
  /** Why it was not dealt anew. */
  readonly failure?: string;
  readonly epoch: number;
  readonly threshold: number;
  readonly nodes: readonly string[];
}

export interface RefreshOptions extends CallOptions {
  readonly keyIds: readonly string[];
  /** Clients of the token that need not know how: they fail with the key until they do. */
  readonly without?: readonly string[];
  readonly onProgress?: (progress: RefreshProgress) => void;
}

/** Where one of the keys stands. */
export interface RefreshProgress {
  readonly keyId: string;
  readonly step: "ready" | "dealt" | "accepted" | "active";
  /** Nodes that have done the step. */
  readonly nodes: readonly string[];
  /** How many it takes. */
  readonly total: number;
}

/** What became of one key. It signs in any case. */
export interface RefreshResult extends OpenReceipts {
  readonly keyId: string;
  /** Why its shares are those of before. */
  readonly failure?: string;
  readonly epoch: number;
}

export interface DestroyOptions extends CallOptions {
  /** Wait so long for receipts; default 5 s. */
  readonly waitMs?: number;
  /** Called with each receipt, and once when the destruction is on record. */
  readonly onProgress?: (so: DestroyResult) => void;
}

/** What an object or key is called; what is absent stays as it is. */
export interface Names {
  readonly label?: string;
  /** CKA_ID, at most 255 bytes; of a key at least one. */
  readonly id?: Uint8Array;
}

/** PKCS#11's attributes of certificates (the first three) and of data. */
export type ObjectFields = Partial<
  Record<"subject" | "issuer" | "serialNumber" | "application" | "objectId", Uint8Array>
>;

/** What else PKCS#11 lets a certificate say of itself. */
export interface CertificateDescription {
  readonly url?: string;
  readonly subjectKeyHash?: Uint8Array;
  readonly issuerKeyHash?: Uint8Array;
  /** CKM value, of both hashes. */
  readonly keyHashMechanism?: number;
  /** DER of the SubjectPublicKeyInfo. */
  readonly publicKeyInfo?: Uint8Array;
  /** 1 a user's, 2 an authority's, 3 another's. */
  readonly category?: number;
  readonly javaDomain?: number;
  /** YYYYMMDD. */
  readonly startDate?: string;
  readonly endDate?: string;
}

/** A certificate or data that applications keep on a token. Public. */
export interface TokenObject {
  /** 32 lower-case hex digits. */
  readonly objectId: string;
  readonly token: string;
  readonly kind: "certificate" | "data";
  readonly label: string;
  readonly id: Uint8Array;
  /** 1…16384 bytes. */
  readonly value: Uint8Array;
  readonly fields: ObjectFields;
  readonly description?: CertificateDescription;
}

export interface StoreObjectOptions extends Omit<TokenObject, "objectId" | "fields">, CallOptions {
  readonly fields?: ObjectFields;
  /** As for `generateKey`. */
  readonly operationId?: Uint8Array;
}

/** What became of a destruction. A key of which no more shares are left than may be stolen can never sign again. */
export interface DestroyResult {
  readonly keyId: string;
  readonly threshold: number;
  /** As `KeyInfo` has it. */
  readonly mayBeStolen: number;
  /** Node names that published an `erased` receipt before the call returned. */
  readonly erased: readonly string[];
  /** Nodes that may still have a share, those of `scheduled` included. */
  readonly pending: readonly string[];
  /** Nodes that keep their shares until `until` at least. Without `until`, only the administrator erases them. */
  readonly scheduled: readonly { readonly node: string; readonly until?: string }[];
  /** Nodes that a redeal declared lost. Nobody can erase their shares. */
  readonly lost: readonly string[];
  /** Whether so many shares are gone that nobody can put the key together from the rest. */
  readonly beyondRecovery: boolean;
  /** Whether enough shares are left for `keepKey`. */
  readonly isRevivable: boolean;
  /** RFC 3339: until when enough nodes have promised to keep their shares. Absent if they do so indefinitely, or not at all. */
  readonly revivableUntil?: string;
}

export interface DestroyedKey extends DestroyResult {
  readonly token: string;
  readonly label: string;
}

/** One application's connection to one token; its requests are counted, so that a gap shows. */
export interface SigningSession {
  /** base64url of 16 random bytes. */
  readonly id: string;
  readonly token: string;
  /** The signature: big-endian and as long as the modulus, or 64 bytes of an elliptic key (R‖S, r‖s). */
  sign(input: SignInput, options?: CallOptions): Promise<Uint8Array>;
  /**
   * The plaintext; with padding "none" the whole block, as long as the modulus. The nodes and the record see a
   * blinded ciphertext only. What is no PKCS #1 v1.5 padding decrypts to a pseudorandom message
   * ("implicit rejection").
   * @throws HsmError `ERR_DECRYPT_FAILED` for whatever is no ciphertext of the key
   */
  decrypt(input: DecryptInput, options?: CallOptions): Promise<Uint8Array>;
  close(): Promise<void>;
}

/** A connected client. Every call ends in a result or an `HsmError`; nothing waits for ever. */
export interface HsmClient {
  readonly name: string;
  /** Tokens this client may use, in the order of cluster.toml. */
  readonly tokens: readonly string[];
  /** Whether NATS answers right now. */
  readonly connected: boolean;
  /** What its calls came to so far, and how the nodes are doing: for who watches. */
  figures(): Promise<ClientFigures>;
  /** All clients that may use a token, this one too. */
  clientsOf(token: string): readonly string[];

  /**
   * Opens the identity key with the PIN, in UTF-8 if it is bytes: those can be erased, a string cannot. Returns a ticket of 32 secret bytes that opens it again
   * without the PIN (after a restart of this process, say) as long as the PIN stays the same.
   * Wrong PINs are counted on disk, answered later and later, and lock the PIN in the end. PINs are tried one
   * after the other: one whose `signal` fires before its turn is neither tried nor counted.
   * @throws HsmError ERR_PIN_LOCKED, ERR_ABORTED; WrongPinError (ERR_WRONG_PIN) with the attempts that are left
   */
  unlock(pin: string | Uint8Array, signal?: AbortSignal): Promise<Uint8Array>;
  /** Opens the identity key with a ticket. @throws HsmError ERR_WRONG_PIN when it is stale. */
  unlockWithTicket(ticket: Uint8Array): Promise<void>;
  /** Counts as `unlock` does, of all processes on this host. */
  pinState(): Promise<PinState>;
  /**
   * Puts the identity under another PIN (4 to 255 bytes), also while it is locked in memory. Returns
   * the new ticket; all earlier ones are stale.
   * @throws HsmError as `unlock`, and ERR_INVALID_ARGUMENT for a new PIN that is none
   */
  changePin(oldPin: string, newPin: string, signal?: AbortSignal): Promise<Uint8Array>;
  /** @throws HsmError ERR_WRONG_PIN for a wrong code, ERR_INVALID_ARGUMENT for an identity without one */
  checkRecoveryCode(recoveryCode: string): Promise<void>;
  /**
   * The same with the recovery code (PKCS#11's SO PIN) in place of a PIN that is forgotten or locked.
   * @throws HsmError ERR_WRONG_PIN for a wrong code, ERR_INVALID_ARGUMENT
   */
  resetPin(recoveryCode: string, newPin: string): Promise<Uint8Array>;
  /** Erases the identity key from memory. Signing then fails with ERR_NOT_LOGGED_IN. */
  lock(): void;
  readonly unlocked: boolean;

  /** Active keys of a token, in order of creation. Waits for the first replay, then is local. */
  keys(token: string, options?: CallOptions): Promise<readonly KeyInfo[]>;
  /** All backups of a token's keys that are on record, those of destroyed keys too. */
  backups(token: string, options?: CallOptions): Promise<readonly RecordedBackup[]>;
  /** Grows with every change of the key directory. */
  readonly keysRevision: number;
  generateKey(options: GenerateKeyOptions): Promise<KeyInfo>;
  /**
   * Shares a key among the nodes that was made elsewhere: its public half stays the same, and so do a zone's DNSKEY and DS.
   * Its copies have to be destroyed, or nothing is won.
   * @throws HsmError `ERR_INVALID_ARGUMENT` for a file without such a key, `ERR_UNSUPPORTED_MECHANISM` for one that the
   * nodes cannot sign with, `ERR_WRONG_PIN` for a wrong passphrase, `ERR_CONFLICT` for a key that the token has
   */
  importKey(options: ImportKeyOptions): Promise<ImportedKey>;
  /**
   * Deals keys anew, to other nodes or with another threshold, under the same public keys; they sign all the while. For
   * each key its holders' operators have to approve on their nodes' own consoles: k of them, or all where fewer
   * nodes shall sign than now. Until then, and for the moment of the dealing, a process on this machine waits; it
   * puts each key together.
   * @throws HsmError `ERR_INVALID_ARGUMENT`, `ERR_UNSUPPORTED_MECHANISM`, `ERR_CONFLICT` naming who cannot follow; nothing
   * has changed then
   */
  redealKeys(options: RedealOptions): Promise<readonly RedealResult[]>;
  /**
   * Has the holders of keys make new shares of them, one key after the other: nobody sees a key, or another's share. The
   * old shares are erased, and do not go together with new ones.
   * @throws HsmError `ERR_UNKNOWN_KEY`, `ERR_ABORTED`. Each key signs as before then, unless it was refreshed already
   */
  refreshKeys(options: RefreshOptions): Promise<readonly RefreshResult[]>;
  /**
   * As `redealKeys`, out of backups, for keys of which too few shares are left: their custodians are asked, by files, and
   * not the holders.
   * @throws HsmError as `redealKeys`; `ERR_INVALID_ARGUMENT` for a file that is no backup
   */
  restoreKeys(options: RestoreOptions): Promise<readonly RedealResult[]>;
  /**
   * Stops a key from signing. Resolves when every node has erased its share or started its deletion delay, or after a
   * while: absent nodes do so when they return. A second call waits for the nodes that are still missing.
   */
  destroyKey(keyId: string, options?: DestroyOptions): Promise<DestroyResult>;
  /** The destroyed keys of a token, in order of proposal. */
  destroyedKeys(token: string, options?: CallOptions): Promise<readonly DestroyedKey[]>;

  /** Gives an active key, or one half of it, other names. */
  relabelKey(keyId: string, names: Names, options?: RelabelOptions): Promise<void>;
  /** Takes the public half off the token; the key signs on. */
  removePublicHalf(keyId: string, options?: CallOptions): Promise<void>;
  /**
   * Says that this client needs the key no more. The others have it until `ends`, when one of them destroys it.
   * Whoever says so first decides when that is.
   */
  letKeyGo(keyId: string, ends: Date, options?: CallOptions): Promise<void>;
  /**
   * Cancels that for all clients, or revives a destroyed key during its deletion delay.
   * @throws HsmError `ERR_KEY_NOT_ACTIVE` if too few shares are left; `ERR_DEADLINE` if the key is active again, but a node
   * has not confirmed that it keeps its share
   */
  keepKey(keyId: string, options?: CallOptions): Promise<void>;
  /** Puts off the end of a session key. */
  extendKey(keyId: string, bond: KeyBond, options?: CallOptions): Promise<void>;

  /** Certificates and data on a token, in the order of their storing. */
  objects(token: string, options?: CallOptions): Promise<readonly TokenObject[]>;
  /**
   * Puts a certificate or data on a token, for all of its clients and for good: what is removed stays in
   * the history. At most 1,000 on a token.
   */
  storeObject(options: StoreObjectOptions): Promise<TokenObject>;
  relabelObject(objectId: string, names: Names, options?: CallOptions): Promise<void>;
  /** @throws HsmError `ERR_UNKNOWN_KEY` when there is none */
  removeObject(objectId: string, options?: CallOptions): Promise<void>;

  /** `application` is what the audit trail shows: a program's name and process id. */
  openSession(token: string, application: string): Promise<SigningSession>;
  /**
   * Looks for safe primes in the background, while nobody signs, so that a generateKey soon after is quick. They are
   * forgotten after ten minutes.
   */
  prepareKey(modulusBits: number): void;
  close(): Promise<void>;
}
