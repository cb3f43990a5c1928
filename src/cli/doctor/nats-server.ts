/** @module The machine of a NATS server: its configuration, certificates, disk, and whether it answers here. */
import { readFile } from "node:fs/promises";
import { dirname, resolve } from "node:path";
import { endingFiles } from "../../streams/certificates.js";
import { greetings } from "../../streams/greetings.js";
import { lookAtRoom, lookAtSecrets } from "./files.js";
import { asOwner, ownerOf } from "./owner.js";
import { askNatsServer } from "./programs.js";
import type { Round } from "./round.js";
import { lookAtGreeting } from "./servers.js";

const greetMs = 3000;

export async function lookAtNatsServer(round: Round, configFile: string): Promise<void> {
  const text = await readFile(configFile, "utf8");
  const all = (name: string): string[] =>
    [...text.matchAll(new RegExp(`^\\s*${name}: "?([^"\\n]+)"?$`, "gm"))].map(([, value = ""]) =>
      resolve(dirname(configFile), value),
    );
  const keys = all("key_file");
  const stores = all("store_dir");
  const owner = await ownerOf([...keys, ...stores, configFile], undefined);
  if (owner === undefined) return;
  const isReadable = await lookAtSecrets(round, owner, keys);
  await lookAtRoom(round, owner, stores);
  if (!isReadable) return;
  await asOwner(owner, () => askNatsServer(round, configFile));
  const [caFile] = all("ca_file");
  for (const [index, certFile] of all("cert_file").entries()) {
    round.look(`expiry of ${certFile}`);
    const files = { certFile, caFile: all("ca_file")[index] ?? caFile ?? certFile, keyFile: "" };
    const ending = await endingFiles(files).catch(() => []);
    for (const sentence of ending) {
      const command = "thsm cluster renew --dir ./cluster";
      round.find("CERTIFICATE_ENDS", sentence.split(": ")[0] ?? sentence, command);
    }
  }
  const [, port] = /^listen: "[^"]*:(\d+)"$/m.exec(text) ?? [];
  if (port === undefined) return;
  const [greeting] = await greetings([`nats://127.0.0.1:${port}`], greetMs);
  if (greeting !== undefined) lookAtGreeting(round, greeting);
}
