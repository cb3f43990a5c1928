/** @module Joint dealings of Ed25519 and P-256 keys. */
import { frost } from "../../src/scheme/frost/frost.js";
import { edwardsGroup } from "../../src/scheme/frost/joint.js";
import { p256Group } from "../../src/scheme/p256/joint.js";
import { prss } from "../../src/scheme/p256/prss.js";
import {
  expectLifeCycle,
  expectSigns,
  generation,
  heldOf,
  jointOf,
  must,
  resharing,
  run,
} from "./joint-parties.js";

for (const [scheme, group] of [
  [frost, edwardsGroup],
  [prss, p256Group],
] as const) {
  describe(`joint dealings on ${group.name}`, () => {
    const joint = jointOf(scheme);

    it("generates a key that signs after every refresh, resharing and restore", async () => {
      const held = await run(joint, generation(3, 5));
      await expectSigns(held);
      await expectLifeCycle(held);
    });

    it("generates with absent parties, and includes them by resharing", async () => {
      const held = await run(joint, generation(3, 5, [2, 4, 5]));
      await expectSigns(held);
      await expectSigns(await run(joint, resharing(held, 3, 5), held), held.key);
    });

    it("reshares a dealt key to nine nodes", async () => {
      const held = heldOf(must(await scheme.deal?.(group.scalarOf(12345n), 5, 3)));
      await expectSigns(await run(joint, resharing(held, 9, 9), held), held.key);
    });
  });
}
