/**
 * @module Reads and changes Knot's KASP database with keymgr. Nothing here can destroy a key.
 * `knotc zone-restore` is unsuitable: it replaces a newer state, and Knot 3.6 first deletes the zone's keys from the token.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { dataOf, dnskeyIn, dnskeyRecordOf, keyTagOfData } from "../dns/dnskey.js";
import { keymgrZone } from "../dns/names.js";
import { HsmError } from "../base/errors.js";
import { open, writeFile } from "../base/process/files.js";
import { runTool, textOf, type Output } from "./control.js";
import { keyLinesIn } from "./key-lines.js";
import { isSame, keyWith, timerNames, type ListedKey } from "./key-lists.js";
import { unknownSerial } from "./serials.js";
import type { Setup } from "./setup.js";

export function tagOf(dnskey: string): number {
  return keyTagOfData(Buffer.from(dnskey, "base64"));
}

export class Kasp {
  readonly #setup: Setup;
  readonly #configFile: string;
  readonly #offered: ReadonlyMap<string, number>;

  /** `offered` has the serials of the zones whose source answers. */
  constructor(setup: Setup, configFile: string, offered: ReadonlyMap<string, number>) {
    this.#setup = setup;
    this.#configFile = configFile;
    this.#offered = offered;
  }

  /** `known` saves a process for each of its keys. */
  async list(zone: string, known: readonly ListedKey[] = []): Promise<ListedKey[]> {
    if (!existsSync(join(this.#setup.kasp, "data.mdb"))) return [];
    const keys: ListedKey[] = [];
    for (const { tag, algorithm: _, ...line } of keyLinesIn(await this.#keymgr(zone, "list"))) {
      const same = known.find(({ id, dnskey }) => id === line.id && tagOf(dnskey) === tag);
      const key = keyWith(line, { dnskey: same?.dnskey ?? (await this.#dnskey(zone, line.id)) });
      // Knot removes a KSK without retiring it, but keymgr accepts only this equivalent.
      if (key.post_active === 0) key.retire ||= key.remove;
      keys.push(key);
    }
    return keys;
  }

  /** The source's serial that Knot has last signed. */
  async sourceSerial(zone: string): Promise<number | undefined> {
    const [serial] = /\d+/.exec(await this.#keymgr(zone, "master-serial")) ?? [];
    return serial === undefined ? undefined : Number(serial);
  }

  /** Returns whether anything has changed. After an interruption, a second call completes the change. */
  async replace(
    zone: string,
    present: readonly ListedKey[],
    wanted: readonly ListedKey[],
  ): Promise<boolean> {
    const changed = wanted.filter((key) => !present.some((one) => isSame(one, key)));
    const surplus = present.filter(({ id }) => !wanted.some((key) => key.id === id));
    if (changed.length + surplus.length === 0) return false;
    const isPresent = (key: ListedKey): boolean =>
      present.some(
        (one) =>
          one.id === key.id && one.dnskey === key.dnskey && one.isPublicOnly === key.isPublicOnly,
      );
    const [first] = present;
    if (first === undefined) await this.forgetSourceSerial(zone);
    // Knot times a step by the TTLs that it saved at its own last change of keys. After this, it uses the zone's present ones.
    else {
      // keymgr checks the timers even if none changes, and needs those of `list` for a removed KSK.
      const timers = first.remove > 0 ? attributesOf(first) : [];
      textOf("keymgr set", await this.#detached(zone, "set", `id=${first.id}`, ...timers));
    }
    // Imports need the token, and so come before any key is retired.
    for (const key of changed.filter((one) => !isPresent(one))) await this.#import(zone, key);
    await this.#keep(zone, present);
    for (const key of changed.filter(isPresent)) {
      const isTaken = !key.isForLater && present.some((one) => one.id === key.id && one.isForLater);
      await this.#keymgr(
        zone,
        "set",
        `id=${key.id}`,
        ...attributesOf(key),
        ...(isTaken ? ["for-later=no"] : []),
      );
    }
    for (const { id } of surplus) await this.#forget(zone, id);
    return true;
  }

  /**
   * Stores a serial far before the source's, so that Knot's next refresh transfers the whole zone. With a new database, even
   * a failed load makes Knot store its journal's signed serial as the source's. Knot would then miss every update.
   */
  async forgetSourceSerial(zone: string): Promise<void> {
    const offered = this.#offered.get(zone);
    const earlier = offered === undefined ? unknownSerial : (offered - 2 ** 30) >>> 0;
    await this.#keymgr(zone, "master-serial", String(earlier));
  }

  async #import(zone: string, key: ListedKey): Promise<void> {
    const dnskey = dnskeyIn(Buffer.from(key.dnskey, "base64"));
    if (key.isPublicOnly) {
      const file = join(this.#setup.directory, "public.key");
      await writeFile(file, `${dnskeyRecordOf(zone, dnskey)}\n`);
      const [id] = (await this.#keymgr(zone, "import-pub", file)).split("\n");
      return void (await this.#keymgr(zone, "set", `id=${id}`, ...attributesOf(key)));
    }
    const command = [
      "import-pkcs11",
      key.id,
      `algorithm=${dnskey.algorithm}`,
      ...attributesOf(key),
    ];
    const output = await runTool("keymgr", ["-c", this.#configFile, keymgrZone(zone), ...command]);
    // A key that has left the zone may have left the token too.
    if (output.errors.length > 0 && key.remove > 0 && 1000 * key.remove <= Date.now()) return;
    textOf(`the import of key ${tagOf(key.dnskey)} from the token`, output);
    if ((await this.#dnskey(zone, key.id)) === key.dnskey) return;
    await this.#forget(zone, key.id);
    const text = `this signer's token has another key with the id ${key.id}: both signers must use one token`;
    throw new HsmError("ERR_NAME_SERVER", text);
  }

  /**
   * keymgr also deletes a key from its keystore, so it gets an empty one. A trash bin would let Knot destroy the key later.
   * It saves the policy's TTLs with each change, and Knot takes 0 for unknown.
   */
  async #detached(zone: string, ...command: string[]): Promise<Output> {
    const { directory, kasp } = this.#setup;
    const file = join(directory, "forget.conf");
    const hasTrash = (await runTool("keymgr", ["--help"])).text.includes("trash-list");
    await writeFile(
      file,
      `database:\n  storage: "${directory}"\n  kasp-db: "${kasp}"
keystore:\n  - id: empty\n    config: "${directory}/empty"
policy:\n  - id: forget\n    keystore: empty\n    dnskey-ttl: 0\n    zone-max-ttl: 0\n${hasTrash ? "    trash-delay: 0\n" : ""}
zone:\n  - domain: "${zone}"\n    dnssec-policy: forget\n`,
    );
    return await runTool("keymgr", ["-c", file, keymgrZone(zone), ...command]);
  }

  async #forget(zone: string, id: string): Promise<void> {
    // It reports that the keystore lacks the key.
    const output = await this.#detached(zone, "delete", `id=${id}`);
    if (keyLinesIn(await this.#keymgr(zone, "list")).some((key) => key.id === id))
      textOf("keymgr delete", output);
  }

  async #keep(zone: string, keys: readonly ListedKey[]): Promise<void> {
    const time = new Date().toISOString();
    const lines = keys.map((key) => {
      const dnskey = dnskeyIn(Buffer.from(key.dnskey, "base64"));
      const what = key.isPublicOnly
        ? `import-pub (${dnskeyRecordOf(zone, dnskey)})`
        : `import-pkcs11 ${key.id} algorithm=${dnskey.algorithm}`;
      return `${time} key ${tagOf(key.dnskey)}: ${zone} ${what} ${attributesOf(key).join(" ")}\n`;
    });
    const file = await open(join(this.#setup.directory, "replaced-keys.log"), "a");
    try {
      await file.appendFile(lines.join(""));
      await file.sync();
    } finally {
      await file.close();
    }
  }

  async #dnskey(zone: string, id: string): Promise<string> {
    const record = await this.#keymgr(zone, "dnskey", `id=${id}`);
    const [, flags, algorithm, text = ""] = /DNSKEY (\d+) 3 (\d+) (\S+)/.exec(record) ?? [];
    const key = Buffer.from(text, "base64");
    return dataOf({ flags: Number(flags), algorithm: Number(algorithm), key }).toString("base64");
  }

  /** Works without the token. */
  async #keymgr(zone: string, ...command: string[]): Promise<string> {
    const args = ["-D", this.#setup.kasp, "-e", keymgrZone(zone), ...command];
    return textOf(`keymgr ${command[0]}`, await runTool("keymgr", args));
  }
}

function attributesOf(key: ListedKey): string[] {
  const sep = dnskeyIn(Buffer.from(key.dnskey, "base64")).flags % 2 === 1;
  const roles = Object.entries({
    ksk: key.ksk,
    zsk: key.zsk,
    sep,
    ...(key.isForLater && { "for-later": true }),
  });
  return [
    ...roles.map(([name, isSet]) => `${name}=${isSet ? "yes" : "no"}`),
    ...timerNames.map((name) => `${name}=${key[name]}`),
  ];
}
