/** @module A failure on a file that is already open names that file, and has a code. */
import { expect } from "chai";
import { describeError } from "../../../src/base/errors.js";
import { withFileAdvice } from "../../../src/base/process/file-errors.js";
import { writeFile } from "../../../src/base/process/files.js";
import { readSmallFile } from "../../../src/base/util/small-file.js";

const described = (error: unknown): string => describeError(withFileAdvice(error));

describe("the error message for a failed read or write of an open file", () => {
  it("names the file if the disk is full", async () => {
    expect(await writeFile("/dev/full", "x").catch(described)).to.match(
      /^cannot use \/dev\/full: .*ENOSPC.*\(ERR_INVALID_ARGUMENT\)$/,
    );
  });

  it("names the directory that was given as a file", async () => {
    expect(await readSmallFile("test").catch(described)).to.match(/^cannot use test: .*EISDIR/);
  });
});
