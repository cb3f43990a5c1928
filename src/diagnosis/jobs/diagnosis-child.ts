/** @module Runs jobs as another user. It starts as root, because that user may be unable to read this program. */
import { concealProcess } from "../../process/conceal.js";
import { becomeUser, type Owner } from "../../process/users.js";
import { failureOf, jobs, type JobInput, type JobName } from "./jobs.js";

interface Request<N extends JobName> {
  readonly owner: Owner;
  readonly name: N;
  readonly input: JobInput<N>;
}

concealProcess();
process.on("disconnect", () => process.exit());
process.on("message", <N extends JobName>({ owner, name, input }: Request<N>) => {
  if (process.getuid?.() === 0) becomeUser(owner);
  jobs[name](input).then(
    (result) => process.send?.({ result }),
    (error: unknown) => process.send?.({ failure: failureOf(error) }),
  );
});
