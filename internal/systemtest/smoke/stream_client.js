// rabbitmq-stream-js-client (npm) against the broker at STREAM_ADDRESS.
'use strict';
const assert = require('node:assert/strict');
const { connect, Offset } = require('rabbitmq-stream-js-client');

// inbox returns a callback, and a function that waits for the next n values that the callback gets.
function inbox() {
  const values = [];
  let wake = () => {};
  return {
    put: (value) => { values.push(value); wake(); },
    take: async (n) => {
      while (values.length < n) await new Promise((resolve) => { wake = resolve; });
      return values.splice(0, n);
    },
  };
}

async function play() {
  const [hostname, port] = process.env.STREAM_ADDRESS.split(':');
  const stream = `smoke-stream-${process.pid}`;
  const [confirms, messages, updates] = [inbox(), inbox(), inbox()];
  const client = await connect({
    hostname, port: Number(port), username: 'guest', password: 'guest', vhost: '/',
    listeners: { metadata_update: (update) => updates.put(update.metadataInfo.stream) },
  });
  const consume = (name, more) => client.declareConsumer({ stream, offset: Offset.first(), ...more }, (m) => messages.put(`${name} ${m.offset} ${m.content}`));
  await client.createStream({ stream, arguments: { 'max-age': '1h' } });

  // The second message repeats an id.
  const publisher = await client.declarePublisher({ stream, publisherRef: 'p' });
  publisher.on('publish_confirm', (error, ids) => ids.forEach((id) => confirms.put(error ?? id)));
  for (const [publishingId, body] of [[1n, 'a'], [1n, 'again'], [2n, 'b']]) {
    await publisher.send(Buffer.from(body), { publishingId });
    assert.deepEqual(await confirms.take(1), [publishingId]);
  }
  assert.equal(await publisher.getLastPublishingId(), 2n);
  const colours = await client.declarePublisher({ stream }, (m) => m.applicationProperties.colour);
  await colours.send(Buffer.from('c'), { applicationProperties: { colour: 'red' } });

  const active = await consume('active', { singleActive: true, consumerRef: 'n' });
  assert.deepEqual(await messages.take(3), ['active 0 a', 'active 1 b', 'active 2 c']);
  const waiting = await consume('waiting', {
    singleActive: true, consumerRef: 'n',
    consumerUpdateListener: async (reference) => Offset.offset(await client.queryOffset({ reference, stream }) + 1n),
  });
  await active.storeOffset(1n);
  assert.equal(await active.queryOffset(), 1n);
  await client.closeConsumer(active.extendedId);
  assert.deepEqual(await messages.take(1), ['waiting 2 c']);
  await client.closeConsumer(waiting.extendedId);
  await consume('red', { filter: { values: ['red'], matchUnfiltered: false, postFilterFunc: () => true } });
  assert.deepEqual(await messages.take(1), ['red 2 c']);
  await client.deleteStream({ stream });
  assert.deepEqual(await updates.take(1), [stream]);

  const superStream = `${stream}-super`;
  await client.createSuperStream({ streamName: superStream }, ['eu', 'us']);
  const all = await client.declareSuperStreamConsumer({ superStream }, (m) => messages.put(`${m.content}`));
  const router = await client.declareSuperStreamPublisher({ superStream, routingStrategy: 'key' }, (body) => body);
  for (const key of ['us', 'eu']) {
    await router.send(Buffer.from(key), {});
    assert.deepEqual(await messages.take(1), [key]);
  }
  await router.close();
  await all.close();
  await client.deleteSuperStream({ streamName: superStream });
  await client.close();
  return 'rabbitmq-stream-js-client';
}

process.exitCode = 1; // Node.js also exits when all sockets have closed.
play().then((name) => { console.log(name); process.exit(0); });
