/** @module Sentences of the key commands that depend on the case. */
import { expect } from "chai";
import { defaultReasonOf } from "../../src/cli/key/restore.js";
import { notesOn } from "../../src/admin/key/views/new-key.js";

describe("the messages of the key commands", () => {
  it("tell the custodians that the key was destroyed, not that nodes were lost, when a destroyed key is restored", () => {
    expect(defaultReasonOf({ asNew: true })).to.include("destroyed");
    expect(defaultReasonOf({})).to.include("nodes are lost");
  });

  it("do not list remaining copies of the key file after an import from standard input", () => {
    expect(notesOn({ dnskeys: [], copies: [] }).join()).not.to.include("copies:");
  });
});
