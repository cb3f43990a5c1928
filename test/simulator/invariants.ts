/**
 * @module The safety invariants, judged by the ledger and never by the code under test.
 *
 * The adversary controls the broker, a client outside the token, at times a client inside it, and up to k−1 nodes. Any
 * process may crash at any write. Administrators are honest, but may approve or order the wrong thing.
 *
 * **No loss.** Some dealing of each key has a quorum of shares on honest disks, not counting shares erased with
 * authority. An honest node erases a share that has signed only after a handover or with authority. Authority is:
 * - an order of the node's own administrator;
 * - a destruction that `authority.ts` allows in the history that the node has read, if the deletion delay has passed,
 *   the node has not closed it, the key is destroyable, and the history continues the one that the node knew;
 * - a completed restore by a client that the node's roster still lists, if the deletion delay has passed and the node has not closed it.
 *
 * A handover or a restore is complete only if its shares hold the key, and all its honest holders have proved theirs.
 * The attacker can forge k−1 valid shares of any key. They count towards no quorum.
 *
 * Without a delay, that protects a key from crashes, from clients outside the token, from k−1 nodes, and from a broker
 * that replays, rolls back or empties the store. It does not protect the key from a client inside the token. Nor does it
 * protect it from a broker that hides a `kept`, a copy or a change of membership from the nodes, or whose rollback of one the
 * administrators accept. With a delay, each of those takes the whole delay, and a revival that a node has confirmed, or
 * its administrator's order to keep the share, holds against all of them.
 *
 * Two limits apply. A new key is protected from a lying broker only after its honest holders have read its activation,
 * and only if none of them had withdrawn by then.
 * A node is expected to notice a changed history only if the newest event that it knew has left its place.
 *
 * **Secrecy.** An honest node releases a share only for a request that its own administrator and enough others approved.
 * Without such approvals the attacker has fewer than k shares of each dealing. The delay does not matter.
 * It never releases a share of a key that the nodes have generated.
 *
 * **Honest reports.** A share that an honest node reports as erased is in no file. A share that it reports as accepted or
 * confirmed or proved survives a power cut. If its receipt for a share that has signed counts towards "no older share is left",
 * it has no share that its history lacks. A holder that lacks its share reports that. A client's report of a destruction or a revival
 * agrees with the honest disks, unless the broker has lied to that client.
 *
 * The fourth invariant, **recovery**, is in `recovery.ts`. `joint-invariants.ts` adds the rules of joint dealings,
 * `roster-ledger.ts` those of rosters, and `guard-ledger.ts` those of guards.
 */
import type { DestroyResult } from "../../src/client/api.js";
import { authorisedDestructions, type Destruction } from "./authority.js";
import { checkJointReport } from "./joint-invariants.js";
import { nameOf, type Dealing, type Key } from "./ledger.js";
import type { Body } from "./members.js";
import type { SimulatedNode } from "./node.js";
import type { World } from "./world.js";

export class Invariants {
  readonly #world: World;

  constructor(world: World) {
    this.#world = world;
  }

  /** Call this whenever no process has work left. */
  check(): void {
    const { ledger, honest } = this.#world;
    for (const node of honest) this.#noteProgress(node);
    for (const key of ledger.keys) {
      key.isEstablished ||= this.#honestAmong(key.first).every(
        ({ name, isResponsive, link }) =>
          isResponsive &&
          !ledger.of(name).rejected.has(key.first) &&
          key.history.every((message, at) => link?.read[at] === message),
      );
      if (this.isProtected(key) && !this.#hasQuorum(key, true)) {
        this.#world.violate("no loss", `no dealing of ${nameOf(key.first)} has a quorum of shares`);
      }
    }
  }

  /** Call this after each step. */
  checkStatus(): void {
    const { ledger, honest } = this.#world;
    for (const node of honest.filter((one) => one.isResponsive && one.trustsHistory)) {
      for (const dealing of node.countedOn.flatMap((hash) => ledger.dealings.get(hash) ?? [])) {
        if (ledger.of(node.name).shares.has(dealing)) continue;
        const text = `${node.name} does not report that it lacks its share of ${nameOf(dealing)}`;
        this.#world.violate("honest reports", text);
      }
    }
  }

  isProtected(key: Key): boolean {
    return key.isEstablished || !this.#world.broker.hasLied;
  }

  destructionsOf(key: Key, history: World["broker"]["main"]["messages"]): Destruction[] {
    const { honest, ledger, broker, rosters } = this.#world;
    const names = honest.map(({ name }) => name);
    // After a client has reported a copy, no order of the events excuses the end of the session key.
    const isCopied = key.isPermanent && !broker.hasLied;
    return authorisedDestructions(
      key,
      history,
      names,
      ledger.everMembers,
      rosters.clientsAlong(history),
    ).filter(({ endsSessionKey, revivals }) => !endsSessionKey || !isCopied || revivals.length > 0);
  }

  /** Judges each erasure at the instant of the write. */
  onSharesChanged(node: SimulatedNode): void {
    const { ledger } = this.#world;
    const facts = ledger.of(node.name);
    const before = facts.shares;
    facts.shares = ledger.sharesOn(node.disk, "usable");
    if (!this.#world.honest.includes(node)) {
      for (const dealing of facts.shares) this.#steal(dealing, node.name);
      return;
    }
    for (const dealing of before) if (!facts.shares.has(dealing)) this.#judgeErasure(node, dealing);
    for (const dealing of facts.shares) {
      if (before.has(dealing) || !facts.reportedErased.has(dealing)) continue;
      const text = `${node.name} stores a share of ${nameOf(dealing)} after reporting it erased`;
      this.#world.violate("honest reports", text);
    }
  }

  /** A node deletes a key's state, which refills its rate limit. */
  onForgotten(name: string, key: string): void {
    const held = [...this.#world.ledger.of(name).shares].find(({ body }) => body.key === key);
    if (held !== undefined)
      this.#world.violate("no loss", `${name} forgets the key, but has a share of ${nameOf(held)}`);
  }

  /** An honest node has signed an event. */
  onReport(node: SimulatedNode, body: Body): void {
    const { type, proposal, id } = body;
    const { ledger } = this.#world;
    const [facts, dealing] = [ledger.of(node.name), ledger.dealings.get(proposal)];
    if (type === "closed") facts.closed.add(id);
    if (dealing === undefined) return;
    checkJointReport(this.#world, node.name, dealing, body);
    if (/^(redealt-)?(ready|accepted)$/.test(type))
      this.#world.rosters.checkDealer(node.name, proposal, `reports ${type}`);
    if (body.reason?.includes("not listed as a dealer"))
      this.#world.reach("unlisted dealer refused");
    if (["rejected", "joint-rejected"].includes(type)) facts.rejected.add(dealing);
    if (type.endsWith("confirmed")) facts.confirmed.add(dealing);
    if (["share-proved", "joint-confirmed"].includes(type)) facts.proved.add(dealing);
    if (type.endsWith("erased")) facts.reportedErased.add(dealing);
    if (type.endsWith("erased")) this.#judgeReceipt(node, dealing, body);
    const isFalse = type.endsWith("erased")
      ? ledger.sharesOn(node.disk, "any").has(dealing)
      : /(accepted|confirmed|proved)$/.test(type) &&
        !ledger.sharesOn(node.disk, "durable").has(dealing);
    if (isFalse) {
      const text = `${node.name} reports ${type} for ${nameOf(dealing)}, but its disk disagrees`;
      this.#world.violate("honest reports", text);
    }
  }

  /** A reader refuses a receipt that lists a dealing which its history lacks. Any other receipt counts. */
  #judgeReceipt({ name, link }: SimulatedNode, erased: Dealing, { type, holds }: Body): void {
    const { ledger } = this.#world;
    const { shares, confirmed, excused } = ledger.of(name);
    const hasSigned = erased.base === undefined ? erased.wasActivated : confirmed.has(erased);
    // A share that was erased with a destroyed key causes no report of a completed change.
    if (!hasSigned || (type !== "joint-erased" && (type === "erased" || excused.has(erased))))
      return;
    for (const one of shares) {
      if (one.body.key !== erased.body.key || one.base === undefined) continue;
      const isDisclosed =
        type === "joint-erased"
          ? holds.includes(one.hash)
          : link?.read.some(({ hash }) => hash === one.hash);
      if (isDisclosed === false)
        this.#world.violate("honest reports", `${name}'s receipt hides ${nameOf(one)}`);
    }
  }

  /** An honest node has sent its share to the process that redeals. */
  onRelease(node: SimulatedNode, { proposal, sealingKey, ciphertext }: Body): void {
    const { ledger, honest } = this.#world;
    this.#world.rosters.checkDealer(node.name, proposal, "releases a share");
    const request = ledger.events.get(proposal);
    const dealing = ledger.dealingOfShare(Buffer.from(ciphertext, "base64url"));
    const approves = (name: string): boolean =>
      !honest.some((one) => one.name === name) || ledger.of(name).approved.has(proposal);
    const isApproved =
      dealing !== undefined &&
      dealing.body.requires?.includes("dealerless") !== true &&
      request?.proposal === dealing.hash &&
      request.sealingKey === sealingKey &&
      approves(node.name) &&
      dealing.body.parties.filter(approves).length >= dealing.body.threshold;
    if (!isApproved) {
      this.#world.violate("secrecy", `${node.name} releases a share without enough approvals`);
    } else if (ledger.attackerKeys.has(sealingKey)) {
      this.#world.reach("share released to the attacker with approvals");
    }
  }

  /** A client has reported the result of a destruction. */
  onDestroyed(key: Key, { erased, beyondRecovery }: DestroyResult): void {
    const { ledger, honest, broker } = this.#world;
    // A client cannot name the holders of a dealing that the broker hides from it.
    if (broker.hasLied) return;
    const dealings = ledger.dealingsOf(key);
    const holder = honest.find(
      ({ name }) =>
        erased.includes(name) && dealings.some((one) => ledger.of(name).shares.has(one)),
    );
    if (holder !== undefined || (beyondRecovery && this.#hasQuorum(key, false))) {
      const text = `${nameOf(key.first)} is reported as erased, but shares remain`;
      this.#world.violate("honest reports", text);
    }
  }

  /** A client has reported that the key signs again. */
  onRevived(key: Key): void {
    const { ledger, nodes, honest, broker } = this.#world;
    const answers = (node: SimulatedNode, dealing: Dealing): boolean =>
      honest.includes(node)
        ? ledger.of(node.name).shares.has(dealing)
        : dealing.body.parties.includes(node.name);
    const canSign = ledger
      .dealingsOf(key)
      .some((one) => nodes.filter((node) => answers(node, one)).length >= one.body.threshold);
    if (!canSign && !broker.hasLied && !key.isEnding) {
      const text = `${nameOf(key.first)} is reported as revived, but too few shares remain`;
      this.#world.violate("honest reports", text);
    }
  }

  #noteProgress({ name, disk, link, isResponsive }: SimulatedNode): void {
    const facts = this.#world.ledger.of(name);
    facts.digested = isResponsive ? (link?.read.length ?? 0) : 0;
    for (const [key, { action, share }] of facts.orders) {
      if (disk.files.has(`/erasures/${key}.order`)) continue;
      facts.orders.delete(key);
      if (action === "keep" && share.cause !== "unrecorded") facts.closed.add(share.id);
    }
  }

  #steal(dealing: Dealing, node: string): void {
    const { ledger } = this.#world;
    ledger.steal(dealing, node);
    if ((ledger.stolen.get(dealing)?.size ?? 0) < dealing.body.threshold) return;
    // A dealing that the attacker has made up is no sharing of the key.
    if (!dealing.body.parties.some((one) => this.#world.honest.includes(this.#world.node(one))))
      return;
    this.#world.violate("secrecy", `the attacker has a quorum of ${nameOf(dealing)}`);
  }

  #judgeErasure(node: SimulatedNode, dealing: Dealing): void {
    const { ledger } = this.#world;
    const [facts, key] = [ledger.of(node.name), ledger.keyOf(dealing)];
    if (key === undefined) return;
    if (this.#completedSuccessors(key, dealing).some((path) => !path.some(isRestored))) {
      this.#world.reach("erased after a handover");
      return;
    }
    const authority = this.#authorityFor(node, key, dealing);
    const hasSigned = (dealing === key.first && key.isEstablished) || facts.confirmed.has(dealing);
    if (authority !== undefined) {
      facts.excused.add(dealing);
      key.isEnding ||= dealing.wasActivated;
      this.#world.reach(`erased ${authority}`);
    } else if (hasSigned) {
      const text = `${node.name} erases its share of ${nameOf(dealing)} without authority`;
      this.#world.violate("no loss", text);
    }
  }

  #authorityFor(node: SimulatedNode, key: Key, dealing: Dealing): string | undefined {
    const { ledger, clock, broker, destroyDelaySeconds } = this.#world;
    const { orders, closed, known, digested } = ledger.of(node.name);
    const order = orders.get(dealing.body.key);
    const ordered = order?.action === "erase" ? order.share.dealing : undefined;
    if (ordered === dealing.hash || (ordered === "" && dealing === key.first)) return "by order";
    if (this.#world.guards?.storedOn(node, dealing.body.key) !== undefined) return undefined;
    const isContinued =
      known === undefined || broker.storeOf(node.name).messages[known.seq - 1]?.hash === known.hash;
    if (!isContinued || (key.isUndestroyable && key.isEstablished)) return undefined;
    const isDue = (cause: string, sinceMs: number): boolean =>
      !closed.has(cause) && clock.nowMs - sinceMs >= destroyDelaySeconds * 1000;
    const read = node.link?.read ?? [];
    const isRemoved = ({ hash }: { hash: string }): boolean =>
      !this.#world.rosters.of(node.name).clients.includes(ledger.events.get(hash)?.client ?? "");
    const isCancelled = ({ revivals }: Destruction): boolean =>
      !key.isEnding && revivals.some((position) => position < digested);
    if (
      this.destructionsOf(key, read).some(
        (one) => isDue(one.hash, one.timeMs) && !isCancelled(one) && !isRemoved(one),
      )
    ) {
      return destroyDelaySeconds === 0 ? "at a destruction" : "after the deletion delay";
    }
    const restores = this.#completedSuccessors(key, dealing).flat().filter(isRestored);
    const isReplaced = restores.some(
      (one) => !isRemoved(one) && isDue(dealing.hash, Date.parse(one.body.time)),
    );
    return isReplaced ? "after a restore" : undefined;
  }

  /** For each descendant that all its honest parties have confirmed and proved: the dealings that lead to it, and itself. */
  #completedSuccessors(key: Key, ancestor: Dealing): Dealing[][] {
    const { ledger } = this.#world;
    return ledger.dealingsOf(key).flatMap((last) => {
      const path: Dealing[] = [];
      let one: Dealing | undefined = last;
      for (; one !== undefined && one !== ancestor; one = one.base) path.push(one);
      const isComplete =
        last.wasActivated &&
        this.#holdsKey(last) &&
        this.#honestAmong(last)
          .map(({ name }) => ledger.of(name))
          .every(({ confirmed, proved }) => confirmed.has(last) && proved.has(last));
      return one === ancestor && path.length > 0 && isComplete ? [path] : [];
    });
  }

  #hasQuorum(key: Key, countsExcused: boolean): boolean {
    const { ledger, honest } = this.#world;
    return ledger.dealingsOf(key).some((dealing) => {
      const holders = honest
        .map(({ name }) => ledger.of(name))
        .filter(
          ({ shares, excused }) => shares.has(dealing) || (countsExcused && excused.has(dealing)),
        );
      return this.#holdsKey(dealing) && holders.length >= dealing.body.threshold;
    });
  }

  #holdsKey({ body }: Dealing): boolean {
    return !this.#world.ledger.forged.has(body.public);
  }

  #honestAmong({ receivers }: Dealing): SimulatedNode[] {
    return this.#world.honest.filter(({ name }) => receivers.includes(name));
  }
}

function isRestored(dealing: Dealing): boolean {
  return dealing.isRestored;
}
