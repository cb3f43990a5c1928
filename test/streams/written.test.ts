/** @module The compiler checks most of this file: the build fails if a misspelt message compiles. */
import { readdirSync, readFileSync } from "node:fs";
import { expect } from "chai";
import type { Bus } from "../../src/client/bus.js";
import { publishKeyEvent } from "../../src/client/keys/decisions.js";
import type { SessionEventFields } from "../../src/client/signing/session-chain.js";
import type { RequestFields } from "../../src/client/signing/work.js";
import type { KeyEventPublisher } from "../../src/node/keys/event-publisher.js";
import type { KeyEntry } from "../../src/node/keys/key-directory.js";

export async function clientEvents(bus: Bus): Promise<void> {
  const head = {
    version: 1,
    key: "",
    client: "",
    proposal: "",
    dealers: [1],
    time: "",
    expires: "",
  };
  await publishKeyEvent(bus, "", { ...head, type: "joint-proposed", guard: undefined });
  // @ts-expect-error A misspelt type.
  await publishKeyEvent(bus, "", { ...head, type: "joint-propsed" });
  // @ts-expect-error A misspelt optional field.
  await publishKeyEvent(bus, "", { ...head, type: "joint-proposed", gaurd: "" });
  // @ts-expect-error A field of another event.
  await publishKeyEvent(bus, "", { ...head, type: "refresh-proposed", guard: "" });
}

export async function nodeEvents(events: KeyEventPublisher, entry: KeyEntry): Promise<void> {
  await events.publishStep("joint-refused", "", "", { reason: "", blames: [] });
  // @ts-expect-error A misspelt optional field.
  await events.publishStep("joint-refused", "", "", { reason: "", blame: [] });
  // @ts-expect-error A missing field.
  await events.publishStep("joint-refused", "", "", {});
  // @ts-expect-error A field in an event that has none of its own.
  await events.publishStep("redeal-seen", "", "", { reason: "" });
  // @ts-expect-error A misspelt field that only some protocols have.
  await events.publish(entry, "confirm", { prof: "" });
}

export function request(fields: RequestFields): RequestFields {
  // @ts-expect-error A misspelt optional field.
  return { ...fields, salt: [] };
}

// @ts-expect-error A misspelt type.
export const sessionEvent: SessionEventFields = { type: "session-close", requests: 0 };

describe("signMessage, which signs a message without checking its TypeScript type,", () => {
  it("is used only by the journal, which gets typed messages from the node's outbox", () => {
    const users = readdirSync("src", { recursive: true, encoding: "utf8" }).filter(
      (file) => file.endsWith(".ts") && /\bsignMessage\(/.test(readFileSync(`src/${file}`, "utf8")),
    );
    expect(users).to.have.members(["streams/wire/envelope.ts", "node/storage/journal.ts"]);
  });
});
