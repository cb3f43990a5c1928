/** @module Independent tests that may run concurrently, and checks of the state that all of them leave. */
import { fixture } from "./steps.js";

type Body = () => Promise<void> | void;

interface Entry {
  readonly test: Mocha.Test;
  readonly lane: number;
  readonly run: () => Promise<void>;
}

export interface Scenarios {
  /**
   * Replaces `it`. Scenarios of one lane run one after another. Lanes run concurrently, which overlaps their waits
   * for the product's timers, so each lane needs its own cluster. Other lanes run ahead whatever `--grep` selects.
   */
  readonly scenario: (title: string, body: Body, lane?: number) => void;
  /** Replaces `it`. First runs every scenario that has not run yet. */
  readonly summary: (title: string, body: Body) => void;
}

/** Call this in a suite before its `after` hook: the scenarios must end before their clusters do. */
export function scenarios(): Scenarios {
  const entries: Entry[] = [];
  /** The end of each lane's queue. */
  const queues = new Map<number, Promise<unknown>>();
  const started = new Set<number>();
  let isOver = false;

  after(async () => {
    isOver = true;
    await Promise.all(queues.values());
  });

  /** Follows the suite's order, which `THSM_TEST_ORDER` can reverse. */
  async function runLane(lane: number): Promise<void> {
    const place = ({ test }: Entry): number => test.parent?.tests.indexOf(test) ?? 0;
    const own = entries.filter((one) => one.lane === lane);
    for (const { run } of own.toSorted((a, b) => place(a) - place(b))) {
      // The scenario's own test reports the failure.
      if (!isOver) await run().catch(() => undefined);
    }
  }

  return {
    scenario(title, body, lane = 0) {
      const run = fixture(() => {
        const result = (queues.get(lane) ?? Promise.resolve()).then(body);
        queues.set(lane, Promise.allSettled([result]));
        return result;
      });
      const test = it(title, async () => {
        const result = run();
        for (const { lane: other } of entries) {
          if (other === lane || started.has(other)) continue;
          started.add(other);
          void runLane(other);
        }
        await result;
      });
      entries.push({ test, lane, run });
    },
    summary(title, body) {
      it(title, async function () {
        this.timeout(this.timeout() * (entries.length + 1));
        await Promise.all([...new Set(entries.map(({ lane }) => lane))].map(runLane));
        await body();
      });
    },
  };
}
