import { PassThrough, Writable } from "node:stream";
import { finished } from "node:stream/promises";
import { expect } from "chai";
import { forward } from "../../src/agent/supervise.js";

describe("the log output of a program that the agent supervises", () => {
  it("is still drained to its end after the process that read the log has gone", async () => {
    const lines: string[] = [];
    const reader = new Writable({
      write(chunk: Buffer, _encoding, done): void {
        lines.push(chunk.toString());
        done(lines.length > 1 ? new Error("EPIPE") : undefined);
      },
    });
    const log = new PassThrough();
    forward(log, reader);
    for (const line of ["first", "second", "x".repeat(100_000), "last"]) log.write(line);
    await finished(log.end());
    expect(lines).to.deep.equal(["first", "second"]);
  });

  it("is dropped while the process that reads the log is stalled", async () => {
    const [log, reader] = [new PassThrough(), new Writable({ write: () => undefined })];
    forward(log, reader);
    for (let count = 0; count < 100; count++) log.write(Buffer.alloc(100_000));
    await finished(log.end());
    expect(reader.writableLength).to.be.within(1, 2_000_000);
  });
});
