/**
 * @module A runaway program with a member's login. It stops after `most` messages or connections, and exits after a fixed time.
 * usage: flooder MEMBER_DIR NAME SERVER[,SERVER…] publish|hold|churn MOST [SUBJECT]
 */
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, type NatsConnection } from "nats";
import { readLogin } from "../../src/streams/connection/login.js";

const [dir = "", name = "", servers = "", mode, most, subject = ""] = process.argv.slice(2);
// On a busy machine, some hundred logins take more than a minute.
setTimeout(() => process.exit(), mode === "hold" ? 300_000 : 60_000);

// The library's authenticator is so slow that a busy machine would not exceed a budget with it.
const authenticator = await readLogin(join(dir, "login.nk"));
const login = (): Promise<NatsConnection> =>
  connect({
    servers: servers.split(","),
    noRandomize: true,
    authenticator,
    tls: {
      caFile: join(dir, "ca.pem"),
      certFile: join(dir, "cert.pem"),
      keyFile: join(dir, "key.pem"),
    },
    inboxPrefix: `_INBOX_${name}`,
    reconnect: false,
    timeout: 5000,
  });

let done = 0;

async function publish(connection: NatsConnection): Promise<void> {
  const payload = Buffer.alloc(100, "x");
  const closed = connection.closed();
  while (done < Number(most)) {
    for (let i = 0; i < 1000; i++, done++) connection.publish(subject, payload);
    // A flush stays pending if the server closes the connection.
    await Promise.race([connection.flush(), closed]);
  }
}

async function run(): Promise<void> {
  while (done < Number(most)) {
    try {
      const connection = await login();
      done++;
      if (mode === "publish") await publish(connection);
      if (mode === "churn") await connection.close();
    } catch {
      await sleep(20);
    }
  }
}

await Promise.all(Array.from({ length: mode === "publish" ? 1 : 4 }, run));
