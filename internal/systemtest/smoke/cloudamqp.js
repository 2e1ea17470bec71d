// @cloudamqp/amqp-client (npm), over the WebSocket at WEB_AMQP_ADDRESS. Its client for TCP idles at AMQP_URL meanwhile.
const assert = require("node:assert/strict");
const { once } = require("node:events");
const { setTimeout: sleep } = require("node:timers/promises");
globalThis.WebSocket = require("ws");
const { AMQPClient, AMQPWebSocketClient } = require("@cloudamqp/amqp-client");

const heartbeat = 2; // seconds
const login = new URL(process.env.AMQP_URL);

function overWeb(password) {
  return new AMQPWebSocketClient({ url: `ws://${process.env.WEB_AMQP_ADDRESS}/ws`, username: login.username, password, heartbeat });
}

async function main() {
  await assert.rejects(overWeb("wrong").connect(), /ACCESS_REFUSED/);
  const idle = await new AMQPClient(`${login}?heartbeat=${heartbeat}`).connect();
  const connection = await overWeb(login.password).connect();
  for (const client of [idle, connection]) client.onerror = assert.fail;

  const channel = await connection.channel();
  await channel.confirmSelect();
  const { name } = await channel.queueDeclare("");
  const bodies = [...Array(2000).keys(), "large".repeat(200000)].map(String);
  await Promise.all(bodies.map((body) => channel.basicPublish("", name, body)));
  const got = [];
  await new Promise((resolve) => channel.basicConsume(name, { noAck: false }, async (message) => {
    got.push(message.bodyString());
    await channel.basicAck(message.deliveryTag);
    if (got.length === bodies.length) resolve();
  }));
  assert.deepEqual(got, bodies);

  const returned = new Promise((resolve) => { channel.onReturn = resolve; });
  await channel.basicPublish("", "smoke-none", bodies.at(-1), {}, true);
  assert.equal((await returned).bodyString(), bodies.at(-1));

  await sleep(3 * heartbeat * 1000); // The client for TCP gives up after one interval of silence.
  await (await idle.channel()).close();
  await idle.close();
  const closed = once(connection.socket, "close");
  await connection.close();
  assert.equal((await closed)[0], 1000);
  console.log("@cloudamqp/amqp-client");
}

process.exitCode = 1; // The program may also end because the connection does.
main().then(() => process.exit(0), (error) => {
  console.error(error);
  process.exit(1);
});
