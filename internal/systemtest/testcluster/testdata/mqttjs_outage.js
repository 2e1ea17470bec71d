// mqtt.js publishes and receives numbers until its input ends, and then waits for all of them. It has persistent
// sessions, and otherwise its default settings. The arguments are the brokers' addresses.
'use strict';
const mqtt = require('mqtt');

const pause = () => new Promise((resolve) => setTimeout(resolve, 100));

async function startFlow(address, protocolVersion, qos) {
  const name = `flow-${address}-v${protocolVersion}-qos${qos}`;
  const flow = { name, qos, sent: 0, answered: 0, received: new Set(), duplicated: 0, reconnects: 0 };
  const connect = async (role) => {
    const options = { protocolVersion, clientId: name + role, clean: false, properties: { sessionExpiryInterval: 3600 } };
    const client = await mqtt.connectAsync(`mqtt://${address}`, options);
    return client.on('error', () => {}).on('connect', () => flow.reconnects++);
  };
  const reader = await connect('-reader');
  reader.on('message', (_, payload) => {
    if (flow.received.has(Number(payload))) flow.duplicated++;
    flow.received.add(Number(payload));
  });
  await reader.subscribeAsync(name, { qos });
  const writer = await connect('-writer');
  const publish = () => writer.publishAsync(name, String(flow.sent++), { qos, retain: flow.sent % 5 === 0 });
  flow.timer = setInterval(() => publish().then(() => flow.answered++), 100);
  while (flow.received.size < 10) await pause();
  return flow;
}

async function main() {
  const kinds = [[4, 1], [4, 2], [5, 1], [5, 2]];
  const flows = await Promise.all(process.argv.slice(2).flatMap((address) => kinds.map((kind) => startFlow(address, ...kind))));
  console.log('flowing');
  await new Promise((resolve) => process.stdin.on('end', resolve).resume());
  flows.forEach((flow) => clearInterval(flow.timer));
  const isComplete = (flow) => flow.answered === flow.sent && flow.received.size === flow.sent;
  for (const deadline = Date.now() + 120000; !flows.every(isComplete) && Date.now() < deadline;) await pause();
  for (const f of flows) {
    console.log(`${f.name}: ${f.sent} sent, ${f.answered} answered, ${f.received.size} received, ${f.duplicated} duplicated, ${f.reconnects} reconnects`);
  }
  process.exit(flows.every((f) => isComplete(f) && f.reconnects >= 2 && (f.qos === 1 || f.duplicated === 0)) ? 0 : 1);
}

main();
