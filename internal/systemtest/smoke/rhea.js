// rhea, which speaks AMQP 1.0, against the broker at AMQP_URL. An argument names a WebSocket to use instead.
const assert = require("node:assert/strict");
const { once } = require("node:events");
const rhea = require("rhea");

async function main() {
  const url = new URL(process.env.AMQP_URL);
  const web = process.argv[2];
  const place = web ? { connection_details: rhea.websocket_connect(require("ws"))(web, ["amqp"]) } : { host: url.hostname, port: url.port };
  const connection = rhea.connect({ ...place, username: url.username, password: url.password, reconnect: false, max_frame_size: 4096 });
  const address = `/queue/smoke-rhea-${process.pid}`; // An address of version 1 declares its queue.

  // More messages than either side's window holds, and one of many frames.
  const bodies = [...Array(5000).keys(), "large".repeat(100000)];
  const sender = connection.open_sender(address);
  await new Promise((resolve) => {
    let sent = 0, accepted = 0;
    sender.on("sendable", () => {
      while (sender.sendable() && sent < bodies.length) sender.send({ body: bodies[sent++] });
    });
    sender.on("accepted", () => ++accepted === bodies.length && resolve());
  });

  const receiver = connection.open_receiver({ source: address, credit_window: 0 });
  const got = [];
  receiver.on("message", ({ message }) => got.push(message.body));
  await once(receiver, "receiver_open");
  receiver.add_credit(bodies.length);
  while (got.length < bodies.length) await once(receiver, "message");
  assert.deepEqual(got, bodies);
  receiver.add_credit(10);
  receiver.drain_credit();
  await once(receiver, "receiver_drained");
  assert.equal(receiver.credit, 0);

  // A reply through a dynamic source, and a sender without a target.
  const replies = connection.open_receiver({ source: { dynamic: true, capabilities: ["temporary-queue"] } });
  await once(replies, "receiver_open");
  const relay = connection.open_sender({ target: {} });
  await once(relay, "sendable");
  relay.send({ to: replies.source.address, body: "reply" });
  assert.equal((await once(replies, "message"))[0].message.body, "reply");

  const missing = connection.open_receiver({ source: "/queues/smoke-none", credit_window: 0 });
  await once(missing, "receiver_error");
  assert.equal(missing.error.condition, "amqp:not-found");
  connection.close();
  await once(connection, "connection_close");
  console.log("rhea", require("rhea/package.json").version);
}

process.exitCode = 1; // The program may also end because the connection does.
main().then(() => process.exit(0), (error) => {
  console.error(error);
  process.exit(1);
});
