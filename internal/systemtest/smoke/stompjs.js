// @stomp/stompjs (npm) over Web STOMP. Under Node.js it uses the broker at WEB_STOMP_ADDRESS.
// In a browser, page.js calls the function play.
'use strict';

function expect(got, want) {
  if (got !== want) throw new Error(`got ${String(got).slice(0, 200)}, want ${String(want).slice(0, 200)}`);
}

async function play(brokerURL) {
  const events = [];
  let wake = () => {};
  const put = (event) => { events.push(event); wake(); };
  const next = async (command) => {
    while (events.length === 0) await new Promise((resolve) => { wake = resolve; });
    expect(events[0].command ?? `a close with the code ${events[0].code}`, command);
    return events.shift();
  };
  const client = new StompJs.Client({
    brokerURL, reconnectDelay: 0, splitLargeFrames: true,
    onConnect: put, onStompError: put, onWebSocketClose: put, onUnhandledReceipt: put,
  });
  client.activate();
  expect((await next('CONNECTED')).headers['heart-beat'], '10000,10000');
  expect(client.webSocket.protocol, 'v12.stomp');

  const destination = '/topic/smoke.stompjs';
  client.subscribe('/topic/smoke.*', put, { ack: 'client-individual', receipt: 'subscribed' });
  await next('RECEIPT');
  client.publish({ destination, body: 'grüße', headers: { odd: 'a:b\n' } });
  const first = await next('MESSAGE');
  expect(first.body + first.headers.odd, 'grüßea:b\n');
  first.nack();
  const again = await next('MESSAGE');
  expect(again.headers.redelivered, 'true');

  const body = 'é'.repeat(200_000);
  const transaction = client.begin();
  again.ack({ transaction: transaction.id });
  client.publish({ destination, body, headers: { transaction: transaction.id } });
  transaction.commit();
  expect((await next('MESSAGE')).body, body);
  client.publish({ destination, binaryBody: Uint8Array.of(0, 255, 10) });
  expect((await next('MESSAGE')).binaryBody.join(), '0,255,10');

  client.subscribe('/amq/queue/smoke-missing', put);
  expect((await next('ERROR')).headers.message, 'not_found');
  await next('a close with the code 1000');
  await client.deactivate();
  return 'stompjs';
}

if (typeof window === 'undefined') {
  Object.assign(globalThis, { StompJs: require('@stomp/stompjs'), WebSocket: require('ws') });
  play(`ws://${process.env.WEB_STOMP_ADDRESS}/ws`).then(console.log);
}
