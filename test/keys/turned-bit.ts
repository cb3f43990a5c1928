/**
 * @module A node with bad memory: `--import` it. After two answers with an elliptic key a bit of its share turns, where its
 * thread keeps it.
 */
import { addScheme, type Signer, type SignerOptions } from "../../src/scheme/index.js";
import { frost, FrostKey } from "../../src/scheme/frost/frost.js";
import { FrostSigner } from "../../src/scheme/frost/signer.js";
import { EcdsaSigner } from "../../src/scheme/ecdsa/signer.js";
import { EcdsaKey } from "../../src/scheme/ecdsa/prss.js";
import { exposedShare, prss } from "../support/ecdsa.js";
import { nativeEdwards } from "../../src/scheme/frost/native.js";
import { frostGroupOf } from "../scheme/frost-group.js";
// oxlint-disable-next-line import/no-unassigned-import -- it changes the node
import "./patient-rounds.js";

/** Both kinds of shares: five bytes of magic, the party, and the number first. */
const head = 6;

function turning(signer: Signer, secret: Uint8Array, at: number): Signer {
  let answers = 0;
  return {
    open: (...given) => signer.open?.(...given) ?? [],
    sign(...given) {
      if (answers++ === 2) secret[at] = (secret[at] ?? 0) ^ 8;
      return signer.sign(...given);
    },
    erase: () => signer.erase(),
  };
}

class TurningP256 extends EcdsaKey {
  override signer(secret: Uint8Array, options?: SignerOptions): Signer {
    const own = Uint8Array.from(secret);
    return turning(new EcdsaSigner(this.group, exposedShare(this.group, own), options), own, head);
  }
}

class TurningFrost extends FrostKey {
  override signer(secret: Uint8Array): Signer {
    const [own, party = 0] = [secret.slice(head), secret[head - 1]];
    const group = frostGroupOf(this.record);
    return turning(new FrostSigner(nativeEdwards()!, group, party, own), own, 0);
  }
}

addScheme({
  ...prss,
  open(record) {
    const honest = prss.open(record);
    return honest instanceof EcdsaKey ? new TurningP256(honest.group) : honest;
  },
});
addScheme({ ...frost, open: (record) => new TurningFrost(record) });
