/** @module Shared set-up that lets each test run alone and in any order. */

/** Creates a fixture when the first test asks for it. Later tests get the same result, or the same error. */
export function fixture<T>(create: () => Promise<T>): () => Promise<T> {
  let result: Promise<T> | undefined;
  return () => (result ??= create());
}

export type Step = (title: string, body: (this: Mocha.Context) => Promise<void> | void) => void;

/**
 * Returns a replacement for `it`, for a procedure whose steps build on each other. A step first runs the earlier
 * steps that have not run yet, and no step runs twice. If a step fails, the later steps fail and name it.
 * The suite's timeout must cover the whole procedure.
 */
export function procedure(): Step {
  const steps: { title: string; run: (context: Mocha.Context) => Promise<void> }[] = [];
  return (title, body) => {
    const earlier = [...steps];
    let result: Promise<void> | undefined;
    const run = (context: Mocha.Context): Promise<void> =>
      (result ??= (async () => await body.call(context))());
    steps.push({ title, run });
    it(title, async function () {
      for (const step of earlier) {
        await step.run(this).catch((cause: unknown) => {
          throw new Error(`the earlier step "${step.title}" failed: ${String(cause)}`, { cause });
        });
      }
      await run(this);
    });
  };
}
