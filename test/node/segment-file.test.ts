import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { endOfLines, scanBytes } from "../../src/node/storage/segment-file.js";

describe("the search for the end of the last complete line in a journal file", () => {
  let directory: string;
  before(() => (directory = mkdtempSync(join(tmpdir(), "thsm-segment-"))));
  after(() => rmSync(directory, { recursive: true, force: true }));

  const first = "first line\n";
  const endOf = (text: string): Promise<number> => {
    writeFileSync(join(directory, "file"), text);
    return endOfLines(join(directory, "file"));
  };

  it("returns offset 0 if the first line is incomplete", async () => {
    for (const text of ["", "torn", " torn\nwhole\n"]) expect(await endOf(text)).to.equal(0);
  });

  it("finds the right offset wherever the damage lies relative to the boundary between two read buffers", async () => {
    for (const shift of [-1024, -513, -512, -511, -256, -1, 0, 1]) {
      const start = first.padEnd(scanBytes + shift - 1, "x");
      const spaces = (count: number): string => `${start}x${" ".repeat(count)}x\nlast\n`;
      expect(await endOf(spaces(512)), `hole at ${shift}`).to.equal(first.length);
      expect(await endOf(spaces(511)), `no hole at ${shift}`).to.equal(spaces(511).length);
      expect(await endOf(`${start}\n x\nlast\n`), `blank at ${shift}`).to.equal(scanBytes + shift);
      expect(await endOf(start), `no line break at ${shift}`).to.equal(first.length);
    }
  });
});
