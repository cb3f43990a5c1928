/** @module When an agent sends its heartbeat. */
import { expect } from "chai";
import { ReportKeeper } from "../../src/agent/report-keeper.js";
import { sendHeartbeats } from "../../src/agent/session.js";
import { agentBeatSubject } from "../../src/streams/channels/agent-beats.js";
import { reportSubjects } from "../../src/streams/channels/report-relay.js";
import { VirtualClock } from "../support/virtual-clock.js";

type Callback = (error: null, message: object) => void;

function fakeConnection() {
  const callbacks = new Map<string, Callback>();
  const published: string[] = [];
  return {
    isClosed: () => false,
    subscribe: (subject: string, { callback }: { callback: Callback }) =>
      callbacks.set(subject, callback),
    publish: (subject: string) => published.push(subject),
    beats: () => published.filter((subject) => subject === agentBeatSubject("nats-1")).length,
    ask(name: string): void {
      const message = { subject: reportSubjects(name).ask, reply: "inbox", data: new Uint8Array() };
      callbacks.get(reportSubjects("*").ask)?.(null, message);
    },
  };
}

describe("the heartbeat of a resting agent", () => {
  const clock = new VirtualClock();

  it("follows a member's request for the reports at once, but not a flood of them", async () => {
    clock.install();
    const [own, auditors] = [fakeConnection(), fakeConnection()];
    const files = { config: { name: "nats-1", host: "h1", hosts: ["h1"] } };
    const reports = new ReportKeeper(files as never);
    const context = { files, reports, warnings: { all: [] }, changes: { isHurried: false } };
    const stop = sendHeartbeats(context as never, own as never, auditors as never);
    for (let i = 0; i < 10; i++) own.ask("c1");
    expect(own.beats()).to.equal(1);
    auditors.ask("auditor");
    expect(own.beats()).to.equal(2);
    await clock.advance(2000);
    const before = own.beats();
    await clock.advance(3000);
    stop();
    expect(own.beats() - before).to.equal(3);
  });
});
