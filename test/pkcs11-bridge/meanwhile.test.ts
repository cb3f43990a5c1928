/** @module What a program does while something else happens to its token; the daemon runs in this process. */
import { expect } from "chai";
import { once } from "node:events";
import { HsmError } from "../../src/base/errors.js";
import type { Pkcs11Server } from "../../src/pkcs11-bridge/server.js";
import { eventually } from "../support/eventually.js";
import { FakeClient } from "./fake-client.js";
import { Bench, buildModule, finished } from "./harness.js";
import { listenOn } from "./listen.js";

describe("an application that uses the PKCS#11 module", function () {
  this.timeout(180_000);
  let bench: Bench;
  let client: FakeClient;
  let server: Pkcs11Server;

  async function startServer(): Promise<void> {
    server = await listenOn(bench, { drainMs: 300, client: () => client });
  }

  before(buildModule);
  beforeEach(async () => {
    bench = new Bench(30);
    client = new FakeClient({ tokens: ["dns", "other"] });
    await startServer();
  });
  afterEach(async () => {
    await server.close();
    await bench.close();
  });

  it("stays logged in with a new PIN if the daemon's refusal of the old PIN's ticket arrives late", async () => {
    const child = bench.spawnScenario("login-meanwhile");
    const outcome = finished(child);
    const output = child.stdout ?? child;
    await once(output, "data");
    // The next daemon knows of no login.
    await server.close();
    await startServer();
    client.pin = "5678";
    let refuse = (): void => {};
    const asked = new Promise<void>((resolve) => {
      client.unlockWithTicket = () =>
        new Promise((_resolve, reject) => {
          refuse = () => reject(new HsmError("ERR_WRONG_PIN", "stale ticket"));
          resolve();
        });
    });
    child.stdin?.write("\n");
    await asked;
    child.stdin?.write("\n");
    let said = "";
    while (!said.includes("logged in")) said += String((await once(output, "data"))[0]);
    refuse();
    child.stdin?.write("\n");
    const { code, stderr } = await outcome;
    expect(code, stderr).to.equal(0);
  });

  it("sees that it has renamed or destroyed a key, even if the cluster becomes unreachable right after the change", async () => {
    const loseCluster = (): void => {
      client.failure = "ERR_BROKER_UNREACHABLE";
      setTimeout(() => (client.failure = undefined), 500);
    };
    const relabel = client.relabelKey.bind(client);
    client.relabelKey = async (...change) => {
      await relabel(...change);
      loseCluster();
    };
    const destroy = client.destroyKey.bind(client);
    client.destroyKey = async (keyId) => {
      const result = await destroy(keyId);
      loseCluster();
      return result;
    };
    const { code, stderr } = await bench.scenario("asan", "own-changes");
    expect(code, stderr).to.equal(0);
  });

  it("waits for a daemon that is not running, and then changes the PIN", async () => {
    await server.close();
    const child = bench.spawnScenario("set-pin");
    const changing = finished(child);
    // The module reports that it finds no daemon.
    await once(child.stderr ?? child, "data");
    await startServer();
    const { code, stderr } = await changing;
    expect(code, stderr).to.equal(0);
    expect(client.pin).to.equal("5678");
  });

  it("sends a PIN change only once, even if the daemon crashes during it", async () => {
    let asked = 0;
    client.changePin = async (_oldPin, _newPin, signal) => {
      asked++;
      await once(signal ?? new AbortController().signal, "abort");
      throw new HsmError("ERR_ABORTED", "hung up");
    };
    const changing = bench.scenario("asan", "set-pin");
    await eventually("the client has the PIN", () => asked > 0);
    await server.close();
    await startServer();
    const { code, stderr } = await changing;
    expect(code, stderr).to.equal(1);
    expect(stderr).to.contain("0x30, not 0x0");
    expect(asked).to.equal(1);
  });
});
