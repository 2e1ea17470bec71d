// mqtt.js (npm) with MQTT 3.1.1 and 5. Under Node.js it uses the broker at MQTT_ADDRESS and at WEB_MQTT_ADDRESS.
// In a browser, page.js calls the function play.
'use strict';

function expect(got, want) {
  if (got !== want) throw new Error(`got ${String(got).slice(0, 200)}, want ${String(want).slice(0, 200)}`);
}

async function playVersion(url, protocolVersion) {
  const root = `smoke-mqttjs-${Math.random().toString(36).slice(2)}`;
  const options = { protocolVersion, reconnectPeriod: 0, autoUseTopicAlias: true, autoAssignTopicAlias: true };
  const connect = (more) => mqtt.connectAsync(url, { ...options, properties: { topicAliasMaximum: 2 }, ...more }, false);
  const sensor = await connect({ will: { topic: `${root}/will`, payload: 'gone', qos: 1 } });
  const reader = await connect();
  const messages = [];
  let wake = () => {};
  reader.on('message', (topic, payload, { qos, retain }) => { messages.push(`${topic} ${qos} ${retain} ${payload}`); wake(); });
  const next = async () => {
    while (messages.length === 0) await new Promise((resolve) => { wake = resolve; });
    return messages.shift();
  };

  await sensor.publishAsync(`${root}/kept`, 'grüße', { qos: 1, retain: true });
  expect((await reader.subscribeAsync(`${root}/+`, { qos: 2 }))[0].qos, 2);
  expect(await next(), `${root}/kept 1 true grüße`);
  await sensor.publishAsync(`${root}/kept`, '', { qos: 1, retain: true });
  expect(await next(), `${root}/kept 1 false `);
  // In version 5, the repeated topic becomes an alias in both directions. QoS 2 comes first, because
  // mqtt.js does not resolve the alias of such a message.
  for (const [qos, body] of [[2, 'a'], [1, 'é'.repeat(200_000)], [0, 'c']]) {
    await sensor.publishAsync(`${root}/state`, body, { qos });
    expect(await next(), `${root}/state ${qos} false ${body}`);
  }
  await sensor.endAsync(true); // It sends no DISCONNECT.
  expect(await next(), `${root}/will 1 false gone`);
  await reader.endAsync();
  expect(await connect({ username: 'guest', password: 'wrong' }).catch((error) => error.code), protocolVersion === 5 ? 0x86 : 4);
}

async function play(...urls) {
  for (const url of urls) {
    await playVersion(url, 4);
    await playVersion(url, 5);
  }
  return `mqtt.js with MQTT 3.1.1 and 5, over ${urls.map((url) => url.split(':')[0]).join(' and ')}`;
}

if (typeof window === 'undefined') {
  globalThis.mqtt = require('mqtt');
  process.exitCode = 1; // Node.js also exits if the broker closes all sockets while a promise waits.
  play(`tcp://${process.env.MQTT_ADDRESS}`, `ws://${process.env.WEB_MQTT_ADDRESS}/ws`).then((text) => {
    console.log(text);
    process.exitCode = 0;
  });
}
