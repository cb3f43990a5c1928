/** @module Real signers under a hostile network, which may put any bytes in any party's name, and has the shares of t parties. */
import { expect } from "chai";
import { RoundError } from "../../src/base/errors.js";
import { ecdsaCurves, messageOfDigest, type EcdsaCurve } from "../../src/scheme/ecdsa/curves.js";
import { dealEcdsaKey } from "../../src/scheme/ecdsa/dealer.js";
import { RoundTags, tagLength } from "../../src/scheme/ecdsa/round-tags.js";
import { parseEcdsaShare } from "../../src/scheme/ecdsa/share.js";
import { EcdsaSigner } from "../../src/scheme/ecdsa/signer.js";
import type { Attempt } from "../../src/scheme/scheme.js";
import { readRoundMessage, signRoundMessage } from "../../src/streams/wire/rounds.js";
import { toBase64url, toHex } from "../../src/base/util/encoding.js";
import { ascending } from "../../src/base/util/threshold.js";
import { memoryCluster } from "../node/memory-cluster.js";
import { randomId } from "../support/ids.js";
import { Chance, seed } from "../support/random.js";
import { isSlow } from "../support/slow.js";
import { P256Parties, signWith, type Words } from "./p256-parties.js";

const layouts = [
  [3, 3],
  [3, 4],
  [3, 5],
  [5, 7],
] as const;

interface Request extends Attempt {
  readonly messages: Uint8Array[];
  readonly words: Words;
}

class Network {
  /** By request and honest party: its distinct answers. */
  readonly answers = new Map<string, Set<string>>();
  refusals = 0;
  readonly key: P256Parties;
  readonly all: number[];
  readonly #earlier: P256Parties;
  readonly #corrupted: number[];
  readonly #requests: Request[] = [];
  readonly #chance: Chance;
  readonly #roundTags: boolean;

  constructor(
    curve: EcdsaCurve,
    threshold: number,
    parties: number,
    roundTags = true,
    corrupted = (threshold - 1) / 2,
  ) {
    const chance = new Chance(`${curve.name} ${threshold} ${parties}`);
    const options = {
      threshold,
      parties,
      secret: 77n,
      random: (length: number) => chance.bytes(length),
    };
    const deal = () => new P256Parties(threshold, parties, dealEcdsaKey(curve, options), roundTags);
    [this.key, this.#earlier, this.#chance, this.#roundTags] = [deal(), deal(), chance, roundTags];
    this.all = this.key.shares.map(({ index }) => index);
    this.#corrupted = chance.shuffled(this.all).slice(0, corrupted);
  }

  request(parties: readonly number[], inputs: number): Request {
    const { curve } = this.key.dealt.group;
    const messages = Array.from({ length: inputs }, () =>
      messageOfDigest(curve, this.#chance.bytes(48)),
    );
    const attempt = { request: toHex(this.#chance.bytes(32)), parties };
    return { ...attempt, messages, words: this.key.words(messages, attempt) };
  }

  /** Returns how many honest parties have given a second answer to a request. */
  run(steps: number): number {
    const chance = this.#chance;
    const { threshold, parties } = this.key.dealt.group;
    for (let step = 0; step < steps; step++) {
      if (step % 20 === 0) {
        const count = threshold + chance.below(parties - threshold + 1);
        const request = this.request(
          ascending(chance.shuffled(this.all).slice(0, count)),
          1 + chance.below(3),
        );
        this.#requests.push(request);
        for (const party of request.parties) this.#deliver(request, party, request.words);
      }
      const request = chance.pick(this.#requests);
      const victim = chance.pick(request.parties.filter((one) => !this.#corrupted.includes(one)));
      // Only forgeries that agree with each other can mislead a party.
      const isConcerted = chance.once(2);
      const heard = request.parties.map((sender) => {
        if (sender === victim) return [sender, request.words.get(victim)!] as const;
        return [
          sender,
          isConcerted
            ? this.#reflected(request, sender, victim)
            : this.#disturbed(request, sender, victim),
        ] as const;
      });
      this.#deliver(request, victim, new Map(heard));
    }
    return [...this.answers.values()].filter(({ size }) => size > 1).length;
  }

  /** The victim's own points, with the best tags that the attacker has. */
  #reflected({ parties, words }: Request, sender: number, victim: number): readonly Uint8Array[] {
    const own = words.get(victim)!;
    if (!this.#roundTags) return own;
    const { curve } = this.key.dealt.group;
    const length = 32 + curve.pointLength;
    const points = own.map((word) => word.subarray(0, length));
    const taggedBy = ({ shares }: P256Parties, party: number) =>
      new RoundTags(curve, shares[party - 1]!, parties).attach(points);
    if (this.#corrupted.includes(sender)) return taggedBy(this.key, sender);
    const [source] = this.#chance.pick([
      own,
      words.get(sender)!,
      taggedBy(this.#earlier, sender),
      taggedBy(this.key, this.#chance.pick(this.#corrupted)),
    ]);
    const at = length + tagLength * this.#chance.below(parties.length - 1);
    const tags = parties.slice(1).map(() => source!.subarray(at, at + tagLength));
    return [Buffer.concat([points[0]!, ...tags]), ...points.slice(1)];
  }

  #disturbed(request: Request, sender: number, victim: number): readonly Uint8Array[] {
    const [chance, honest] = [this.#chance, request.words.get(sender)!];
    if (chance.once(2)) return honest;
    return chance.pick([
      () => [],
      () => honest.toReversed(),
      () => honest.map((word) => chance.mutated(Buffer.from(word))),
      () => [honest[0]!, ...request.words.get(victim)!.slice(1)],
      () => request.words.get(chance.pick(request.parties))!,
      () => chance.pick(this.#requests).words.get(sender) ?? [],
      () => this.#reflected(request, sender, victim),
    ])();
  }

  #deliver(request: Request, party: number, heard: Words): void {
    const { group, shares } = this.key.dealt;
    // A new signer stands for a restarted, reverted or cloned node.
    const share = parseEcdsaShare(shares[party - 1]!, group);
    const signer = new EcdsaSigner(group, share, { roundTags: this.#roundTags });
    const name = `${request.request} ${party}`;
    try {
      const answer = toHex(Buffer.concat(signWith(signer, request.messages, request, heard)));
      this.answers.set(name, (this.answers.get(name) ?? new Set<string>()).add(answer));
    } catch (error) {
      // Any other error would stop the node's use of the key.
      if (!(error instanceof RoundError) && this.#roundTags) throw error;
      this.refusals++;
    } finally {
      signer.erase();
    }
  }
}

for (const curve of ecdsaCurves) {
  describe(`round tags, which authenticate the nodes' ECDSA round messages on ${curve.name},`, () => {
    for (const [k, n] of layouts) {
      it(`keep every honest party from giving two different signature shares for one nonce, at ${k} of ${n}`, () => {
        const network = new Network(curve, k, n);
        expect(network.run(isSlow ? 4000 : 100), `seed ${seed}`).to.equal(0);
        expect(network.answers.size).to.be.at.least(5 * k);
        expect(network.refusals).to.be.above(0);
      });
    }

    it("negative control: a nonce is reused without them, or with one more corrupted party than the key tolerates", () => {
      expect(new Network(curve, 3, 5, false).run(40)).to.be.above(0);
      expect(new Network(curve, 3, 3, true, 2).run(40)).to.be.above(0);
    });

    it("cover every input of a request, and an invalid tag discards only its sender's nonce points", () => {
      const network = new Network(curve, 3, 5);
      const { messages, words, ...attempt } = network.request(network.all, 2);
      const answer = (forged: readonly number[]) => {
        const changed = forged.map(
          (party) => [party, [words.get(party)![0]!, words.get(5)![1]!]] as const,
        );
        return network.key.sign(5, messages, attempt, new Map([...words, ...changed]));
      };
      expect(answer([1, 2])).to.deep.equal(answer([]));
      expect(() => answer([1, 2, 3, 4])).to.throw(RoundError);
    });

    it("fit into a round message among nine parties", () => {
      const network = new Network(curve, 5, 9);
      const { request, words } = network.request(network.all, 1);
      const fields = {
        node: "n1",
        boot: randomId(),
        request,
        words: words.get(1)!.map(toBase64url),
      };
      const { body, message } = signRoundMessage(memoryCluster().keys.n1, fields);
      expect(readRoundMessage(message.payload, message.signature).body).to.deep.equal(body);
    });
  });
}
