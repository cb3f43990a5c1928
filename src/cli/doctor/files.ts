/** @module Files of one configuration: there, readable by their program, and by nobody else. */
import { access, constants, stat, statfs } from "node:fs/promises";
import { basename } from "node:path";
import { formatBytes } from "../../bytes.js";
import { requireSecretFiles } from "../../identity/secret-file.js";
import { readSettings } from "../../identity/settings-file.js";
import { asOwner, type Owner } from "./owner.js";
import type { Round } from "./round.js";

/** Of a large disk this is full enough; of a small one, a twentieth. */
const leastFree = 2 ** 30;
const leastPart = 0.05;

/** False when something is wrong: then the program's own checks would only say it once more. */
export async function lookAtSecrets(
  round: Round,
  owner: Owner,
  paths: readonly string[],
): Promise<boolean> {
  let isGood = true;
  for (const path of paths) {
    round.look(`owner and mode of ${path}`);
    isGood = (await lookAtSecret(round, owner, path)) && isGood;
  }
  return isGood;
}

async function lookAtSecret(round: Round, owner: Owner, path: string): Promise<boolean> {
  const found = await stat(path).catch(() => undefined);
  if (found === undefined) {
    const command = `cp -a BACKUP/${basename(path)} ${path}`;
    round.find("FILE_MISSING", `${path} does not exist`, command);
    return false;
  }
  if (found.uid !== owner.uid) {
    const text = `${path} belongs to uid ${found.uid}, but the program that uses it runs as ${owner.name}`;
    round.find("FILE_OWNER", text, `chown ${owner.name} ${path}`);
    return false;
  }
  return await asOwner(owner, () =>
    round.ask("FILE_MODE", `chmod 600 ${path}`, () => requireSecretFiles([path])),
  );
}

export async function lookAtSettings(
  round: Round,
  owner: Owner,
  paths: readonly string[],
): Promise<boolean> {
  let isGood = true;
  for (const path of paths) {
    round.look(`write permissions of ${path}`);
    const isRead = await asOwner(owner, () =>
      round.ask("FILE_MODE", `chmod 644 ${path}`, () => readSettings(path)),
    );
    isGood &&= isRead;
  }
  return isGood;
}

/** Folders that a program writes to. */
export async function lookAtRoom(
  round: Round,
  owner: Owner,
  folders: readonly string[],
): Promise<void> {
  for (const folder of new Set(folders)) {
    // A node makes its own at the first start.
    const disk = await statfs(folder).catch(() => undefined);
    if (disk === undefined) continue;
    round.look(`free space in ${folder}`);
    const free = disk.bavail * disk.bsize;
    if (free < Math.min(leastFree, leastPart * disk.blocks * disk.bsize)) {
      const mebibyte = 2 ** 20;
      const left = formatBytes(Math.floor(free / mebibyte) * mebibyte);
      const text = `${folder} has only ${left} of free space`;
      round.find("DISK_FULL", text, `du -xh ${folder}/.. | sort -h | tail`);
    }
    const isWritable = await asOwner(owner, () => access(folder, constants.W_OK)).then(
      () => true,
      () => false,
    );
    if (!isWritable) {
      const text = `${owner.name} cannot write to ${folder}`;
      round.find("FILE_OWNER", text, `chown -R ${owner.name} ${folder}`);
    }
  }
}
