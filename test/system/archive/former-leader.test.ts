/** @module A former leader that returns passes for the leader until it hears of its successor. Its stream ends too early. */
import { expect } from "chai";
import { runArchive, type ArchiveRun } from "../../../src/audit/index.js";
import { StreamReader } from "../../../src/streams/access/read.js";
import { failure } from "../../support/errors.js";
import { startRig, type Rig } from "./rig.js";

describe("an archiving auditor", function () {
  this.timeout(120_000);
  let rig: Rig;
  const archive = (): Promise<ArchiveRun> =>
    runArchive({ configFile: rig.auditorFile, isForced: true });
  before(async () => {
    rig = await startRig(200);
    await rig.sign(5);
    await rig.hosts.settled();
    await archive();
  });
  after(() => rig.stop());

  /** A former leader of THSM_REQ answers the readers that `isMisled` selects. It lacks the last two entries. */
  async function withFormerLeader<T>(
    isMisled: (reader: StreamReader) => boolean,
    work: () => Promise<T>,
  ): Promise<T> {
    const { prototype } = StreamReader;
    const state = Reflect.get(prototype, "state");
    prototype.state = async function (stream, source) {
      const actual = await state.call(this, stream, source);
      const isStale = actual !== undefined && stream === "THSM_REQ" && isMisled(this);
      return isStale ? { ...actual, last: actual.last - 2 } : actual;
    };
    return await work().finally(() => (prototype.state = state));
  }

  it("begins no new history if a former leader answers once", async () => {
    let answers = 0;
    const run = await withFormerLeader(() => answers++ === 0, archive);
    expect(run).to.include({ receipt: "stored", findings: 0 });
  });

  it("writes no segment that ends before its predecessor", async () => {
    // The export has a reader of its own.
    let first: StreamReader | undefined;
    const run = withFormerLeader((reader) => reader !== (first ??= reader), archive);
    await failure(run, "ERR_CONFLICT");
    expect(await archive()).to.include({ receipt: "stored", findings: 0 });
  });
});
