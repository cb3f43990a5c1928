/** @module What the name server bob can make of a ZSK's origin with its own events. alice is the ceremony host. */
import { hash } from "node:crypto";
import { expect } from "chai";
import { rsaKeyData, type Dnskey } from "../../src/dns/dnskey.js";
import { recordedTerms, hashView } from "../../src/keys/joint.js";
import { jointsOf, type KeyRecord } from "../../src/keys/key-record.js";
import { KeyTracker } from "../../src/keys/key-tracker.js";
import { traceOrigins } from "../../src/keys/origin.js";
import { p256 } from "../../src/scheme/ecdsa/curves.js";
import { dealEcdsaKey } from "../../src/scheme/ecdsa/dealer.js";
import { signMessage } from "../../src/streams/wire/envelope.js";
import { requiringVersion } from "../../src/streams/wire/key-event.js";
import { toBase64url } from "../../src/base/util/encoding.js";
import { examples } from "../streams/examples.js";
import { cluster, keyOf } from "./members.js";

const nodes = ["n1", "n2", "n3"];
const expires = "2026-01-02T03:05:00.000Z";
const modulus = hash("sha512", "a modulus", "buffer");
const rsa = {
  dnskey: { flags: 256, algorithm: 8, key: rsaKeyData(Buffer.of(1, 0, 1), modulus) },
  terms: { modulus: toBase64url(modulus) },
};
const without = (...fields: string[]): object =>
  Object.fromEntries(fields.map((field) => [field, undefined]));
const noCustodians = without("custodians", "custodianKeys", "opening");
const dealerless = { version: requiringVersion, requires: ["dealerless"] };

function ellipticKey(): { dnskey: Dnskey; terms: object } {
  const { bytes, publicKey } = dealEcdsaKey(p256, { threshold: 3, parties: 3 }).group;
  const numbers = without("modulus", "publicExponent", "verificationBase", "verificationKeys");
  const scheme = { algorithm: "p256", scheme: "prss", encodings: ["ecdsa"], threshold: 3 };
  return {
    dnskey: { flags: 256, algorithm: 13, key: publicKey },
    terms: { ...numbers, ...scheme, public: toBase64url(bytes) },
  };
}

describe("the report of who generated a DNSKEY's private key, and who has held it whole,", () => {
  let tracker: KeyTracker;
  let seq = 0;
  /** The key that was proposed last. */
  let key: string;
  const record = (): KeyRecord => tracker.get(key)!;
  beforeEach(() => (tracker = new KeyTracker(cluster, { shrinksErased: true, capacity: 1 })));

  /** Returns the event's hash. Throws if the rules refuse it. */
  function publish(who: string, type: string, fields: object): string {
    const sender = nodes.includes(who) ? { node: who } : { client: who };
    const body = { ...examples[type]!.body, key, ...sender, ...fields };
    const message = signMessage(keyOf(who), "THSM_KEY", `thsm.v1.key.${key}`, body);
    tracker.apply({ ...message, seq: ++seq, time: expires });
    return message.hash;
  }

  function propose(client: string, terms: object): string {
    key = String(++seq).padStart(32, "a");
    return publish(client, "proposed", terms);
  }

  function activate(client: string, proposal: string, prefix = "", by = nodes): void {
    for (const [i, node] of by.entries())
      publish(node, `${prefix}accepted`, { proposal, party: i + 1 });
    const listed = prefix === "" && { accepted: by.map((_, i) => i + 1) };
    publish(client, `${prefix}activated`, { proposal, ...listed });
  }

  const deal = (client: string, terms: object): void => activate(client, propose(client, terms));
  const destroy = (): string => publish("bob", "destroyed", { proposal: record().hash });

  /** A joint generation up to its record, whose public key bob writes. */
  function recordJointly(terms: object): string {
    const blank = propose("bob", { ...terms, ...dealerless, public: undefined });
    const attempt = { ...noCustodians, dealers: [1, 2, 3], redeal: undefined, proposal: blank };
    const joint = publish("bob", "joint-proposed", attempt);
    for (const node of nodes) publish(node, "joint-ready", { proposal: joint });
    const view = hashView(jointsOf(record())[0]!);
    for (const node of nodes) publish(node, "joint-dealt", { proposal: joint, view });
    const fixed = recordedTerms(record(), jointsOf(record())[0]!);
    return publish("bob", "joint-recorded", { ...terms, ...fixed, joint, epoch: 0 });
  }

  function request(client: string, type: string, more: object = {}): string {
    const { hash: proposal, threshold } = record().dealing;
    const identities = nodes.map((node) => keyOf(node).publicKey.text);
    const terms = { ...noCustodians, proposal, threshold, parties: nodes, identities, expires };
    return publish(client, type, { ...terms, ...without("lost", "absent", "survivors"), ...more });
  }

  function originOf(dnskey: Dnskey): string {
    const { state, isGenerated, exposures } = traceOrigins(cluster, tracker.table, [dnskey])[0]!;
    const held = exposures.map((one) => `${one.kind} ${one.client}${one.isCertain ? "" : "?"}`);
    return [state, ...(isGenerated ? ["generated"] : []), ...held].join(", ");
  }

  it("names the nodes as the origin only once they have accepted the joint dealing", () => {
    const { dnskey, terms } = ellipticKey();
    const dealing = recordJointly(terms);
    expect(originOf(dnskey)).to.equal("unknown");
    activate("bob", dealing, "joint-");
    expect(originOf(dnskey)).to.equal("active, generated");
    destroy();
    expect(originOf(dnskey)).to.equal("destroyed, generated");
  });

  it("names the dealer of a dealt key, even if other records claim that the key had no dealer", () => {
    const { dnskey, terms } = ellipticKey();
    recordJointly(terms);
    deal("bob", { ...terms, ...dealerless });
    recordJointly(terms);
    expect(originOf(dnskey)).to.equal("active, dealt bob");
  });

  it("gives the origin as unknown for an RSA key proposal that claims to have no dealer, or that no node accepts", () => {
    propose("bob", { ...rsa.terms, ...dealerless });
    expect(originOf(rsa.dnskey)).to.equal("unknown");
    propose("bob", rsa.terms);
    expect(originOf(rsa.dnskey)).to.equal("unknown, dealt bob?");
  });

  it("gives the origin as unknown if no majority of the nodes has accepted the key", () => {
    activate("bob", propose("bob", { ...rsa.terms, minimum: 2 }), "", ["n1", "n2"]);
    expect(record().state).to.equal("active");
    expect(originOf(rsa.dnskey)).to.equal("unknown, dealt bob?");
  });

  it("still names the original dealer of an erased key that the ceremony host restores as a new key", () => {
    deal("bob", rsa.terms);
    destroy();
    for (const [i, node] of nodes.entries())
      publish(node, "erased", { proposal: record().hash, party: i + 1 });
    deal("alice", rsa.terms);
    expect(originOf(rsa.dnskey)).to.equal("active, dealt bob, dealt alice");
  });

  it("does not confuse the DNSKEY with a key that differs only in exponent, algorithm or length", () => {
    const { dnskey, terms } = ellipticKey();
    for (const one of [terms, rsa.terms]) deal("alice", one);
    const variants = [
      { ...rsa.dnskey, key: rsaKeyData(Buffer.of(1), modulus) },
      { ...rsa.dnskey, key: rsa.dnskey.key.subarray(0, -1) },
      { ...dnskey, key: dnskey.key.subarray(0, 32) },
      { ...dnskey, algorithm: 8 },
    ];
    const real = [dnskey, rsa.dnskey, { ...rsa.dnskey, algorithm: 10 }];
    expect(
      traceOrigins(cluster, tracker.table, [...real, ...variants]).map(({ state }) => state),
    ).to.deep.equal([...real.map(() => "active"), ...variants.map(() => "unknown")]);
  });

  it("lists each later dealer, and ignores a different public key in a later dealing", () => {
    const [real, own] = [ellipticKey(), ellipticKey()];
    deal("alice", real.terms);
    const redeal = request("bob", "redeal-proposed");
    for (const type of ["redeal-approved", "redeal-released"])
      for (const node of nodes) publish(node, type, { proposal: redeal });
    const terms = { ...own.terms, redeal, parties: nodes, epoch: 1 };
    activate("bob", publish("bob", "redealt", terms), "redealt-");
    expect(originOf(real.dnskey)).to.equal("active, dealt alice, redealt bob");
    expect(originOf(own.dnskey)).to.equal("unknown");
  });

  it("lists the dealer of an approved redeal even if no release of shares was recorded, but lists nobody for a resharing", () => {
    deal("alice", rsa.terms);
    const [resharing, redeal] = ["reshare", "redeal"].map((one) =>
      request("bob", `${one}-proposed`),
    );
    for (const node of nodes) publish(node, "redeal-approved", { proposal: resharing });
    expect(originOf(rsa.dnskey)).to.equal("active, dealt alice");
    for (const node of nodes) publish(node, "redeal-approved", { proposal: redeal });
    publish("bob", "redeal-ended", { proposal: redeal });
    for (const node of nodes) publish(node, "redeal-released", { proposal: redeal });
    expect(originOf(rsa.dnskey)).to.equal("active, dealt alice, redealt bob?");
  });

  it("lists the client of a restore even if that client publishes no custodian's answer", () => {
    const proposal = propose("alice", rsa.terms);
    const custodianKeys = ["anna", "bert", "carla"].map((name) =>
      hash("sha512", name, "base64url"),
    );
    publish("alice", "backed-up", { proposal, custodianKeys });
    activate("alice", proposal);
    request("bob", "redeal-wished", { restores: record().backups[0]!.hash });
    expect(originOf(rsa.dnskey)).to.equal("active, dealt alice, restored bob?");
  });
});
