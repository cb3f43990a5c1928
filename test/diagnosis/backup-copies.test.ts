/** @module What status concludes from the backup files that the machines report. */
import { expect } from "chai";
import {
  findingsOfCopies,
  whereaboutsOf,
  type CopyView,
  type Whereabouts,
} from "../../src/diagnosis/cluster/backup-copies.js";
import { copyMark, MachineReport } from "../../src/streams/channels/machine-report.js";

const [keyId, hash] = ["ab".repeat(16), "cd".repeat(32)];
const backup = { keyId, hash, token: "dns", client: "alice", sinceMs: 0 };
const [has, lacks] = [{ copies: [copyMark(hash)] }, { copies: [copyMark("ef".repeat(32))] }];
const at = (seconds: number): string => new Date(1000 * seconds).toISOString();

type Reports = Record<string, Partial<MachineReport>>;

interface Setting {
  readonly retired?: string;
  readonly isOn?: boolean;
  readonly rosterMs?: number;
}

/** A report is an hour younger than the backup, and current unless it has `mayBeOffline`. */
function whereabouts(given: Reports, { retired, isOn, rosterMs = 0 }: Setting = {}): Whereabouts {
  const reports = Object.entries(given).map(([name, fields]) =>
    Object.assign(new MachineReport(), { name, time: at(3600) }, fields),
  );
  const cluster = {
    members: ["alice", "bob", "eve", "aud"].map((name) => ({ name, retired: name === retired })),
    tokens: [{ name: "dns", clients: ["alice", "bob"] }],
    backupKeepers: isOn === true ? ["aud"] : [],
  } as unknown as CopyView["cluster"];
  const current = reports.filter(({ mayBeOffline }) => !mayBeOffline);
  return whereaboutsOf([backup], { cluster, reports, current, rosterMs });
}

function codesOf(given: Reports, setting?: Setting): string {
  return findingsOfCopies([{ keyId }], whereabouts(given, setting))
    .map(({ code }) => code)
    .join();
}

describe("in thsm status, a key's backup", () => {
  const [on, gone] = [{ isOn: true }, { retired: "alice" }];

  it("has one copy counted for each machine that has read the file, with a date if that machine is offline", () => {
    const reports = { alice: { ...has, mayBeOffline: true }, aud: has, bob: lacks };
    expect(whereabouts(reports).copies.get(keyId)).to.deep.equal([
      { machine: "alice", lastRead: at(3600) },
      { machine: "aud" },
    ]);
  });

  it("is reported missing if the client has lost the file, and no other machine has a copy", () => {
    expect(codesOf({ alice: lacks })).to.equal("backup-missing");
    expect(codesOf({ alice: { ...lacks, mayBeOffline: true } })).to.equal("backup-missing");
    expect(codesOf({ alice: lacks, aud: lacks }, on)).to.equal("backup-missing");
    expect(codesOf({ alice: lacks, aud: { ...lacks, time: at(10) } }, on)).to.equal(
      "backup-missing",
    );
    expect(codesOf({ alice: lacks, bob: has })).to.equal("");
  });

  it("is missing if its client was lost and replaced", () => {
    expect(codesOf({ alice: has, bob: lacks }, gone)).to.equal("backup-missing");
    expect(codesOf({ bob: lacks, aud: has }, gone)).to.equal("");
  });

  it("is not reported missing while a machine that should have it cannot be checked", () => {
    const doubtful: [Reports, Setting?][] = [
      [{}],
      [{ bob: lacks }],
      [{ alice: {} }],
      [{ alice: { ...lacks, time: at(25) } }],
      [{ alice: { ...lacks, hasMoreCopies: true } }],
      [{ eve: lacks }, gone],
      [{ alice: lacks, aud: { role: "auditor", gap: "older" } }],
    ];
    for (const [reports, setting] of doubtful)
      expect(whereabouts(reports, setting).copies.size, JSON.stringify(reports)).to.equal(0);
  });

  it("is reported overdue if an auditor has no copy some minutes after the backup was made, or copying was turned on", () => {
    expect(codesOf({ alice: has, aud: lacks }, on)).to.equal("backup-not-copied");
    expect(codesOf({ aud: lacks }, on)).to.equal("backup-not-copied");
    expect(codesOf({ alice: has, aud: lacks })).to.equal("");
    expect(codesOf({ alice: has, aud: { ...lacks, time: at(200) } }, on)).to.equal("");
    expect(codesOf({ alice: has, aud: lacks }, { ...on, rosterMs: 3_500_000 })).to.equal("");
  });
});
