// The least that publishes over AMQP 1.0, MQTT 5 and the stream protocol, as guest. The connections end with the test.
import { once } from "node:events";
import { connect } from "node:net";
import type { TestContext } from "node:test";

export type Bytes = number[];

export const utf8 = (text: string): Bytes => [...Buffer.from(text)];
const u16 = (n: number): Bytes => [n >> 8, n & 255];
const u32 = (n: number): Bytes => [...u16(n >>> 16), ...u16(n & 65535)];
/** short encodes a string of MQTT or of the stream protocol. */
export const short = (text: string): Bytes => [...u16(utf8(text).length), ...utf8(text)];
const plain = utf8("\0guest\0guest");

/** dial returns a function that sends bytes, and waits until the broker has answered with some others. */
function dial(t: TestContext, address: string) {
  const { hostname, port } = new URL(`tcp://${address}`);
  const socket = connect(Number(port), hostname).on("error", () => {}); // The broker is killed in the end.
  t.after(() => socket.destroy());
  let received = Buffer.alloc(0);
  socket.on("data", (data) => {
    received = Buffer.concat([received, data]);
  });
  return async (sent: Bytes, awaited: Bytes): Promise<void> => {
    received = Buffer.alloc(0);
    socket.write(Buffer.from(sent));
    const signal = AbortSignal.timeout(30_000);
    while (!received.includes(Buffer.from(awaited))) {
      await once(socket, "data", { signal }).catch(() => {
        throw new Error(`${address} has sent ${JSON.stringify(received.toString("latin1"))}, want [${awaited}]`);
      });
    }
  };
}

const variable = (code: number, bytes: Bytes): Bytes =>
  bytes.length < 256 ? [code, bytes.length, ...bytes] : [code + 0x10, ...u32(bytes.length), ...bytes];
const compound = (code: number, items: Bytes[]): Bytes => [
  code,
  ...u32(items.flat().length + 4),
  ...u32(items.length),
  ...items.flat(),
];

/** ten encodes the types of AMQP 1.0. */
export const ten = {
  none: [0x40],
  no: [0x42],
  uint: (n: number): Bytes => [0x70, ...u32(n)],
  binary: (bytes: Bytes) => variable(0xa0, bytes),
  string: (text: string) => variable(0xa1, utf8(text)),
  symbol: (text: string) => variable(0xa3, utf8(text)),
  list: (...items: Bytes[]) => compound(0xd0, items),
  map: (...items: Bytes[]) => compound(0xd1, items),
  described: (code: number, value: Bytes = []): Bytes => [0, 0x53, code, ...value],
};

/** sections holds the descriptors of a message's parts in AMQP 1.0. */
export const sections = { properties: 0x73, applicationProperties: 0x74, data: 0x75, value: 0x77 };

export async function publishAMQP10(t: TestContext, address: string, queue: string, ...messages: Bytes[]) {
  const { none, no, uint, binary, string, symbol, list, described } = ten;
  const [open, begin, attach, flow, transfer, accepted] = [0x10, 0x11, 0x12, 0x13, 0x14, 0x24];
  const [source, target, saslMechanisms, saslInit, saslOutcome] = [0x28, 0x29, 0x40, 0x41, 0x44];
  const frame = (code: number, fields: Bytes[], payload: Bytes = []): Bytes => {
    const body = [...described(code, list(...fields)), ...payload];
    return [...u32(8 + body.length), 2, code === saslInit ? 1 : 0, 0, 0, ...body];
  };
  const ask = dial(t, address);
  await ask([...utf8("AMQP"), 3, 1, 0, 0], described(saslMechanisms));
  await ask(frame(saslInit, [symbol("PLAIN"), binary(plain)]), described(saslOutcome));
  await ask([...utf8("AMQP"), 0, 1, 0, 0, ...frame(open, [string("till")])], described(open));
  await ask(frame(begin, [none, uint(0), uint(100), uint(100)]), described(begin));
  const ends = [described(source, list()), described(target, list(string(`/queues/${queue}`)))];
  await ask(frame(attach, [string("link"), uint(0), no, none, none, ...ends, none, none, uint(0)]), described(flow));
  for (const [i, message] of messages.entries()) {
    await ask(frame(transfer, [uint(0), uint(i), binary([i]), uint(0), no], message), described(accepted));
  }
}

/** publishMQTT publishes with QoS 1. The packet must have less than 128 bytes. */
export async function publishMQTT(t: TestContext, address: string, topic: string, properties: Bytes, body: Bytes) {
  const packet = (kind: number, rest: Bytes): Bytes => [kind, rest.length, ...rest];
  const [connects, connected, publishes, acked] = [0x10, 0x20, 0x32, 0x40];
  const ask = dial(t, address);
  await ask(packet(connects, [...short("MQTT"), 5, 2, 0, 0, 0, ...short("boiler")]), [connected]);
  await ask(packet(publishes, [...short(topic), 0, 1, properties.length, ...properties, ...body]), [acked]);
}

/** record encodes one message of the stream protocol. */
export const record = (message: Bytes): Bytes => [...u32(message.length), ...message];

/** batch encodes records that a client has compressed together. */
export const batch = (compress: (data: Buffer) => Buffer, kind: number, ...records: Bytes[]): Bytes => {
  const packed = compress(Buffer.from(records.flat()));
  return [0x80 | (kind << 4), ...u16(records.length), ...u32(records.flat().length), ...record([...packed])];
};

/** publishStream publishes records and batches. */
export async function publishStream(t: TestContext, address: string, stream: string, ...entries: Bytes[]) {
  const [declare, publish, confirm, properties, handshake, login, tune, open] = [1, 2, 3, 0x11, 0x12, 0x13, 0x14, 0x15];
  const head = (key: number): Bytes => [...u16(key), ...u16(1)];
  const ask = dial(t, address);
  const request = (key: number, body: Bytes, awaited = [...head(0x8000 | key), ...u32(key), ...u16(1)]) =>
    ask(record([...head(key), ...u32(key), ...body]), awaited);
  await request(properties, u32(0));
  await request(handshake, []);
  await request(login, [...short("PLAIN"), ...record(plain)], head(tune));
  await ask(record([...head(tune), ...u32(1 << 20), ...u32(0)]), []);
  await request(open, short("/"));
  await request(declare, [0, ...short(""), ...short(stream)]);
  for (const [i, entry] of entries.entries()) {
    await ask(record([...head(publish), 0, ...u32(1), ...u32(0), ...u32(i + 1), ...entry]), head(confirm));
  }
}
