import { expect } from "chai";
import type { NatsConnection } from "nats";
import { HsmError } from "../../src/base/errors.js";
import { silentLogger } from "../../src/base/log.js";
import { watchConnection } from "../../src/node/broker.js";
import { VirtualClock } from "../support/virtual-clock.js";

describe("a node that has reconnected", () => {
  const clock = new VirtualClock();

  for (const [code, attempts] of [
    ["ERR_BROKER_UNREACHABLE", 3],
    ["ERR_BROKER", 1],
  ] as const) {
    it(`compares the streams with its journal ${attempts} times if that fails twice with ${code}`, async () => {
      clock.install();
      const connection = { status: () => [{ type: "reconnect" }], isClosed: () => false };
      let count = 0;
      const compare = async (): Promise<void> => {
        if (++count <= 2) throw new HsmError(code, "no leader");
      };
      await clock.run(
        watchConnection(connection as unknown as NatsConnection, compare, silentLogger, () => {}),
      );
      expect(count).to.equal(attempts);
    });
  }
});
