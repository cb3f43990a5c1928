/** @module The private key in a PEM text (RFC 7468), however it is wrapped or indented. Runs only in the dealer process. */
import { asn1Key, decryptedKey } from "./asn1-key.js";
import { parseElement } from "./der.js";
import { damaged, otherTextFormat, refusal, severalKeys, unsupported } from "./key-refusals.js";
import { opensshKey } from "./openssh-key.js";
import type { KeyInFile } from "./private-key.js";

interface Block {
  readonly label: string;
  readonly body: string;
}

/** Every repetition is bounded, so a search takes linear time. */
const boundary = /-----[ \t]{0,8}(BEGIN|END) ([A-Z0-9 ]{1,64})-----/g;

/** `text` has LF line ends. Undefined if the key is encrypted and there is no passphrase. @throws HsmError */
export function pemKey(text: string, passphrase: Uint8Array | undefined): KeyInFile | undefined {
  const blocks = keyBlocks(text);
  const [block, another] = blocks;
  if (block === undefined) throw otherTextFormat(text);
  if (another !== undefined) throw severalKeys(blocks.length);
  const { label, body } = block;
  if (label.startsWith("TSS")) throw refusal("the key is bound to a TPM, and cannot be exported");
  if (label === "DSA PRIVATE KEY") throw unsupported("of type dsa");
  const lines = body.split("\n").map((line) => line.trim());
  const headers = lines.filter((line) => line.includes(":"));
  const base64 = lines
    .filter((line) => !line.includes(":"))
    .join("")
    .replaceAll(/\s/g, "");
  if (!/^[A-Za-z0-9+/]+={0,2}$/.test(base64)) throw damaged("its PEM block is not valid base64");

  if (headers.some((header) => header.includes("ENCRYPTED"))) {
    if (passphrase === undefined) return undefined;
    const wrapped = base64.match(/.{1,64}/g) ?? [];
    const pem = [`-----BEGIN ${label}-----`, ...headers, "", ...wrapped, `-----END ${label}-----`];
    return decryptedKey({ key: `${pem.join("\n")}\n`, format: "pem" }, passphrase, "PEM");
  }
  const bytes = Buffer.from(base64, "base64");
  try {
    if (label === "OPENSSH PRIVATE KEY") return opensshKey(bytes);
    const element = parseElement(bytes);
    if (element === undefined) throw damaged("its PEM block is truncated, or is not DER");
    return asn1Key(element, passphrase, "PEM");
  } finally {
    bytes.fill(0);
  }
}

function keyBlocks(text: string): Block[] {
  const blocks: Block[] = [];
  let open: { label: string; start: number } | undefined;
  for (const { 0: line, 1: side, 2: name = "", index } of text.matchAll(boundary)) {
    const label = name.trim();
    if (!label.endsWith("PRIVATE KEY") && label !== "PKCS12") continue;
    if (side === "BEGIN") open = { label, start: index + line.length };
    else if (open?.label === label) {
      blocks.push({ label, body: text.slice(open.start, index) });
      open = undefined;
    }
  }
  if (open !== undefined) throw damaged("its PEM block has no END line");
  return blocks;
}
