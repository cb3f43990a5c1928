/** @module Evidence about a key that was dealt anew: the record of the dealing, which the node accepted, is all it takes. */
import { expect } from "chai";
import { weigh } from "../../../src/keys/evidence/evidence.js";
import { assembleMessage, type SignedMessage } from "../../../src/streams/wire/envelope.js";
import { HistoryBuilder, type Session } from "../../audit/history.js";

const dealings = {
  redealt: (history: HistoryBuilder, session: Session) => history.redeal(session, 3),
  refreshed: (history: HistoryBuilder, session: Session) => history.refresh(session),
};

for (const [type, dealAnew] of Object.entries(dealings)) {
  describe(`evidence of misbehaviour with a key whose shares were replaced (${type})`, () => {
    const history = new HistoryBuilder();
    const session = history.openSession();
    history.makeKey(session);
    dealAnew(history, session);
    const asked = history.request(session);
    const other = history.request(session);
    const right = history.answer(1, asked);
    // The shares of another input.
    const wrong = history.answer(1, asked, { shares: history.shares(1, other.body) });

    /** What a client shows: the dealing, its acceptance, and the request. */
    const messages = (...answers: SignedMessage[]): SignedMessage[] => {
      const stored = (stream: "THSM_KEY" | "THSM_REQ", isMeant: (body: string) => boolean) =>
        history.streams[stream]
          .filter(({ payload }) => isMeant(Buffer.from(payload).toString()))
          .map(({ subject, payload, signature }) =>
            assembleMessage(stream, subject, payload, signature),
          );
      return [
        ...stored("THSM_KEY", (body) => body.includes(`"type":"${type}"`)),
        ...stored("THSM_KEY", (body) =>
          new RegExp(`"type":"${type}-accepted".*"node":"ada"`).test(body),
        ),
        ...stored("THSM_REQ", (body) => body.includes(asked.body.rid)),
        ...answers,
      ];
    };

    it("proves misbehaviour only if the node sent two different signature shares for one input", () => {
      const found = weigh(history.cluster, "ada", messages(right, wrong));
      expect(found).to.include({ guilt: "wrong-share", key: history.key });
      expect(weigh(history.cluster, "ada", messages(right)).guilt).to.equal(undefined);
      const unaccepted = messages(right, wrong).filter(
        ({ payload }) => !Buffer.from(payload).includes(`${type}-accepted`),
      );
      expect(weigh(history.cluster, "ada", unaccepted).text).to.match(/no record of a key/);
    });

    it("does not incriminate a node for answers that it made with a share of another dealing", () => {
      const { inputs } = asked.body;
      const elsewhere = history.request(session, { inputs, dealing: "a".repeat(64) });
      const before = history.answer(1, elsewhere, { shares: history.shares(1, other.body) });
      const { hash } = elsewhere;
      const request = history.streams.THSM_REQ.map(({ subject, payload, signature }) =>
        assembleMessage("THSM_REQ", subject, payload, signature),
      ).filter((one) => one.hash === hash);
      const found = weigh(history.cluster, "ada", [...messages(right), ...request, before]);
      expect(found.guilt).to.equal(undefined);
      expect(found.text).to.match(/does not match the requests and the key/);
    });
  });
}
