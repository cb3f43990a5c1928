/** @module Runs jobs as another user. It starts as root, because that user may be unable to read this program. */
import { concealProcess } from "../../base/process/conceal.js";
import { becomeUser } from "../../base/process/users.js";
import { serveJob } from "./jobs.js";
import { Peer, type Message } from "./peer.js";

// The user cannot read this process's memory, which may get another user's PIN.
concealProcess();
becomeUser(JSON.parse(process.argv[2] ?? ""));
const root = new Peer((message) => process.send?.(message), serveJob);
process.on("message", (message: Message) => root.receive(message));
process.on("disconnect", () => process.exit());
