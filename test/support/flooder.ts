/**
 * @module A runaway program with a member's login. It stops after a minute, or after `most` messages or connections.
 * usage: flooder MEMBER_DIR NAME SERVER[,SERVER…] publish|hold|churn MOST [SUBJECT]
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, nkeyAuthenticator, type NatsConnection } from "nats";

const [dir = "", name = "", servers = "", mode, most, subject = ""] = process.argv.slice(2);
setTimeout(() => process.exit(), 60_000);

const login = (): Promise<NatsConnection> =>
  connect({
    servers: servers.split(","),
    authenticator: nkeyAuthenticator(
      Buffer.from(readFileSync(join(dir, "login.nk"), "utf8").trim()),
    ),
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
  while (done < Number(most)) {
    for (let i = 0; i < 1000; i++, done++) connection.publish(subject, payload);
    await connection.flush();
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
