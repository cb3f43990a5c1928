/** @module Mocha's timeouts only detect a test that hangs. Each is written for the short loop on an idle machine. */

const hookKinds = ["_beforeAll", "_beforeEach", "_afterEach", "_afterAll"];

/** Multiplies the timeouts of all tests and hooks below `root`. */
export function stretchTimeouts(root: Mocha.Suite, factor: number): void {
  for (const suite of root.suites) {
    const hooks = hookKinds.flatMap((kind) => Reflect.get(suite, kind) as Mocha.Hook[]);
    for (const one of [...suite.tests, ...hooks]) one.timeout(one.timeout() * factor);
    stretchTimeouts(suite, factor);
  }
}
