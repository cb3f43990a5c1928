/** @module Opens the message on its command line with a derived key, seals an answer, erases, and then waits. */
import { createHash } from "node:crypto";
import { createRecipientKey, encryptTo } from "../../src/streams/wire/sealing.js";

const [enc = "", ciphertext = "", peer = ""] = process.argv.slice(2);
const key = await createRecipientKey(createHash("sha256").update("seed").digest());
const plain = await key.decrypt({ enc, ciphertext }, new Uint8Array());
const answer = await encryptTo(peer, new Uint8Array(), plain);
plain.fill(0);
key.erase();
process.stdout.write(JSON.stringify(answer));
// The key stays reachable, so the garbage collector cannot do the work.
process.stdin.resume().on("end", () => key);
