/** @module Checkpoints resume after eviction, no honest node signs a false one, and the audit follows them across its own gaps. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { CheckpointCheck } from "../../src/audit/checkpoints/checkpoints.js";
import type { FindingFacts } from "../../src/audit/checks/findings.js";
import {
  checkpointDigest,
  emptyLeaf,
  parseCheckpoint,
} from "../../src/streams/checkpoint/checkpoint.js";
import { RequestTree } from "../../src/streams/checkpoint/request-tree.js";
import type { NodeTree } from "../../src/streams/wire/audit-events.js";
import { readAuditEvent } from "../../src/streams/wire/open.js";
import { failure } from "../support/errors.js";
import { isSlow } from "../support/slow.js";
import { Dice } from "./dice.js";
import { capacity, EvictionWorld, nodeNames } from "./eviction-world.js";

describe("the nodes' checkpoints, on simulated streams that evict old entries,", () => {
  let directory: string;
  let world: EvictionWorld;

  beforeEach(async () => {
    directory = mkdtempSync(join(tmpdir(), "thsm-eviction-"));
    world = new EvictionWorld(directory);
    await world.start(...nodeNames);
    await world.pass(2, 3);
    await world.pass(15);
  });
  afterEach(async () => {
    await world.stop(...nodeNames);
    rmSync(directory, { recursive: true });
  });

  /** Lets the running nodes agree on a checkpoint of all requests, and returns its `skipped`. */
  async function agreed(): Promise<number> {
    const newest = (): Set<string | undefined> =>
      new Set(
        [...world.running.keys()].map(
          (node) => world.signed.findLast((one) => one.node === node)?.note.text,
        ),
      );
    for (let round = 0; ; round++) {
      expect(round, "rounds without an agreement").to.be.below(8);
      await world.pass(1, 1);
      await world.pass(19);
      const { skipped, size } = world.signed.at(-1)!;
      if (newest().size === 1 && size === world.requests.length && size > skipped) break;
    }
    for (const { skipped, size, note } of world.signed)
      expect(note.text).to.equal(world.textOf(world.treeOf(skipped, size)));
    return world.signed.at(-1)!.skipped;
  }

  /** The reports of an audit that lacks the requests from `from` to `to`. */
  function audit(from = 0, to = 0): FindingFacts[] {
    const reports: FindingFacts[] = [];
    const check = new CheckpointCheck(world.cluster, new Map(), [], (one) => reports.push(one));
    const requests = world.requests.filter(({ seq }) => seq < from || seq > to);
    const all = [...requests, ...world.events].toSorted((a, b) => a.time.localeCompare(b.time));
    for (const message of all) {
      if (message.stream !== "THSM_AUDIT") check.entry(message.seq, message.hash);
      else check.event({ message, body: readAuditEvent(message) as NodeTree });
    }
    check.finish(world.requests.length);
    return reports;
  }
  const codesOf = (reports: FindingFacts[]): string[] => reports.map(({ code }) => code);

  async function evictWithout(...nodes: string[]): Promise<void> {
    await world.stop(...nodes);
    await world.pass(2, capacity);
    await world.start(...nodes);
  }

  it("continue in the same Merkle tree if one node has missed evicted requests", async () => {
    await evictWithout("n3");
    expect(await agreed()).to.equal(0);
    expect(world.signed.every(({ skipped }) => skipped === 0)).to.equal(true);
    expect(audit(10, 50)).to.deep.equal([]);
    expect(codesOf(audit(10, Infinity))).to.deep.equal(["AUDIT_CHECKPOINT_NOT_COMPARED"]);
  });

  it("continue on a node even if requests are evicted while the node is catching up on them", async () => {
    world.capacity = 300;
    await world.pass(1, 1);
    world.request(250);
    world.acknowledge("n3");
    const reads: number[] = [];
    world.onRead = (from) => {
      if (reads.push(from) === 2) world.request(200);
    };
    await world.pass(3, 1);
    expect(reads).to.deep.equal([8, 72]);
    expect(await agreed()).to.equal(0);
  });

  for (const down of [nodeNames, ["n2", "n3"]]) {
    it(`start a new Merkle tree, only once, if ${down.length} of 3 nodes have missed evicted requests`, async () => {
      const before = parseCheckpoint(world.signed.at(-1)!.note.text);
      await evictWithout(...down);
      const skipped = await agreed();
      expect(skipped).to.be.at.least(66);
      for (const reports of [audit(), audit(7, 36)]) {
        expect(codesOf(reports)).to.deep.equal(["AUDIT_CHECKPOINT_RESTARTED"]);
        expect(reports[0]?.seq).to.deep.equal([skipped]);
      }
      await world.stop("n1");
      await world.start("n1");
      const { checkpoints } = world.running.get("n1")!;
      const after = parseCheckpoint(world.signed.at(-1)!.note.text);
      expect(after.origin).to.equal(`test/THSM_REQ/${skipped + 1}`);
      checkpoints.requireSigned([checkpointDigest(after)]);
      for (const { origin } of [before, after]) {
        const digest = checkpointDigest({ ...before, origin });
        await failure(() => checkpoints.requireSigned([digest]), "ERR_REFUSED_BY_POLICY");
      }
    });
  }

  it("start a new Merkle tree if one node is down and another has missed evicted requests, and the node that was down adopts that tree later", async () => {
    await world.stop("n1");
    await evictWithout("n2");
    const skipped = await agreed();
    expect(skipped).to.be.above(0);
    await world.start("n1");
    expect(await agreed()).to.equal(skipped);
  });

  it("return to the majority's Merkle tree on a node that has started a new tree alone", async () => {
    await evictWithout("n3");
    await world.stop("n1", "n2");
    world.events.length = 0;
    await world.pass(40);
    expect(world.signed.at(-1)).to.include({ node: "n3", skipped: 66 });
    await world.start("n1", "n2");
    expect(await agreed()).to.equal(0);
    expect(audit()).to.deep.equal([]);
  });

  it("cannot be forced into a new Merkle tree by one compromised node", async () => {
    await world.stop("n3");
    for (const perSecond of [0, 0, 0, 0, 1, 0, 1, 0]) {
      await world.pass(1, perSecond);
      world.forge("n3", new RequestTree(world.requests.length));
      await world.pass(9);
    }
    expect(await agreed()).to.equal(0);
    expect(audit()).to.deep.equal([]);
  });

  it("do not continue from one compromised node's Merkle tree, neither on a node nor in the audit", async () => {
    await world.stop("n3");
    await evictWithout("n2");
    const forged = world.treeOf(0, world.requests.length - 1);
    forged.append(emptyLeaf);
    world.forge("n3", forged);
    expect(await agreed()).to.be.above(0);
    expect(codesOf(audit(10, 40))).to.deep.equal(["AUDIT_CHECKPOINT_RESTARTED"]);
    expect(audit().flatMap(({ node }) => node ?? [])).to.deep.equal(["n3"]);
  });

  it("carry no subtree hashes, and never start a new Merkle tree, while eviction is turned off", async () => {
    world.evicts = false;
    await world.pass(5);
    world.signed.length = 0;
    await evictWithout("n3");
    await world.pass(60);
    const kinds = world.signed.map(({ node, skipped, subtrees }) => [node, skipped, subtrees]);
    expect(kinds).to.have.deep.members([
      ["n1", 0, undefined],
      ["n2", 0, undefined],
    ]);
    world.evicts = true;
    await world.pass(10);
    expect(world.running.get("n3")?.checkpoints.tree).to.include({ size: 66, skipped: 0 });
  });

  for (let seed = 1; seed <= (isSlow ? 200 : 2); seed++) {
    it(`stay correct through random floods, outages, replays and forgeries (seed ${seed})`, async () => {
      const dice = new Dice(seed);
      const isCompromised = dice.oneIn(3);
      const honest = isCompromised ? nodeNames.slice(0, 2) : nodeNames;
      if (isCompromised) await world.stop("n3");
      for (let step = 0; step < 12; step++) {
        await dice.pick<() => Promise<void> | void>([
          () => world.stop(...dice.some(honest, 1 + dice.below(3))),
          () => world.start(...dice.some(honest, 1 + dice.below(3))),
          () => world.request(capacity + 1 + dice.below(capacity)),
          () => world.pass(2, capacity),
          () => world.replay(dice.pick(world.events)!),
          () => {
            const skipped = 1 + dice.below(world.requests.length + 5);
            if (isCompromised) world.forge("n3", new RequestTree(skipped));
          },
        ])();
        await world.pass(dice.pick([1, 12, 35]));
      }
      await world.start(...honest);
      await agreed();
      const from = 1 + dice.below(world.requests.length - 1);
      const reports = audit(from, Math.min(from + dice.below(50), world.requests.length - 1));
      const aboutHonest = reports.filter(({ node = "" }) => honest.includes(node));
      expect(aboutHonest).to.deep.equal([]);
    });
  }
});
