import { expect } from "chai";
import { asOwner, userWith } from "../../src/process/users.js";
import { failure } from "../support/errors.js";
import { needs, root } from "../support/needs.js";
import { replacements } from "../support/replace.js";

needs(root).describe(
  "switching from root to a service's user, on a Node.js that disables seteuid,",
  () => {
    const replace = replacements();

    it("fails with advice, and does not run the action as root instead", async () => {
      replace.value(process, "seteuid", () => {
        throw new Error("seteuid() disabled: io_uring may be enabled");
      });
      const acting = asOwner(userWith(65_534, 65_534), () => expect.fail("the action ran"));
      expect((await failure(acting, "ERR_INVALID_CONFIG")).message).to.include("nodejs.org");
    });
  },
);
