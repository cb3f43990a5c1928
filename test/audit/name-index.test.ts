import { expect } from "chai";
import type { AuditedEvent } from "../../src/audit/index.js";
import { NameIndex } from "../../src/audit/questions/name-index.js";

describe("the names of a request's parties", () => {
  it("come from the dealing that it names, although another one claimed the epoch first", () => {
    const names = new NameIndex();
    for (const [hash, node] of [
      ["refused", "n9"],
      ["active", "n1"],
    ]) {
      const body = { type: "redealt", key: "k", epoch: 1, parties: [node] };
      names.see({ body, message: { hash } } as unknown as AuditedEvent);
    }
    expect(names.parties({ key: "k", epoch: 1, dealing: "active" }, [1])).to.deep.equal(["n1"]);
  });
});
