// The messages and the clients of AMQP 1.0, MQTT and the stream protocol on the page.
import assert from "node:assert/strict";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import type { Page } from "playwright-core";
import { api, open, program, signIn } from "./browser";
import { batch, publishAMQP10, publishMQTT, publishStream, record, sections, short, ten, utf8 } from "./clients";
import { alone, binary, freeAddresses } from "./cluster";

const options = program && binary ? {} : { skip: "this needs Chromium, and the mirrormq program in MIRRORMQ" };

const { described, list, map, string, uint } = ten;
const data = (text: string) => described(sections.data, ten.binary(utf8(text)));
const value = (text: string) => described(sections.value, string(text));
const order = [
  ...described(sections.properties, list(string("order-17"))),
  ...described(sections.applicationProperties, map(string("tenant"), string("<b>north"), string("attempt"), uint(3))),
  ...data("two pizzas"),
];

/** look opens a queue's messages, and returns the beginnings of their bodies. */
async function look(page: Page, origin: string, queue: string): Promise<string[]> {
  await page.goto(`${origin}/#/queues/%2F/${queue}`);
  await page.getByRole("heading", { name: queue, level: 1 }).waitFor();
  await page.getByRole("button", { name: "Look at messages" }).click();
  await page.locator(".messages .excerpt").first().waitFor();
  return page.locator(".messages .excerpt").allTextContents();
}

/** details opens a message, and returns all that the page says of it. */
async function details(page: Page, index: number): Promise<string> {
  const row = page.locator(".messages > li").nth(index);
  await row.locator("button.message").click();
  return row.locator(".detail").innerText();
}

test("the page shows what other protocols have sent", options, async (t) => {
  const [http, amqp = "", mqtt = "", stream = ""] = await freeAddresses(4);
  const { origin } = await alone(t, { http, amqp, mqtt, stream });
  const ask = (method: string, path: string, body: object) => api(method, path, body, undefined, origin);
  const browser = await open();
  t.after(() => browser.close());
  const page = await browser.newPage({ viewport: { width: 1366, height: 768 } });
  const errors: string[] = [];
  page.on("pageerror", (e) => errors.push(e.message));
  await page.goto(origin);
  await signIn(page);
  await page.getByRole("heading", { name: "Queues" }).waitFor();

  await t.test("AMQP 1.0", async () => {
    await ask("PUT", "queues/%2F/orders", {});
    const long = `{"note":"${"ü".repeat(200)}"}`;
    const table = described(sections.value, map(string("a"), uint(1)));
    await publishAMQP10(t, amqp, "orders", order, value("grüß dich"), value(long), table);
    assert.deepEqual(await look(page, origin, "orders"), ["two pizzas", "grüß dich", long.slice(0, 200), "binary"]);
    assert.match(await details(page, 0), /message_id order-17.*attempt 3.*tenant <b>north/s);
    assert.match(await details(page, 2), /"note": "ü{200}"/);
    assert.match(await details(page, 3), /00 53 77 .*type amqp-1\.0/s);
  });

  await t.test("MQTT", async () => {
    await ask("PUT", "queues/%2F/readings", {});
    await ask("POST", "bindings/%2F/e/amq.topic/q/readings", { routing_key: "home.#" });
    const [contentType, userProperty] = [0x03, 0x26];
    const properties = [contentType, ...short("text/plain"), userProperty, ...short("unit"), ...short("°C")];
    await publishMQTT(t, mqtt, "home/hall/heat", properties, utf8("21.5"));
    assert.deepEqual(await look(page, origin, "readings"), ["21.5"]);
    assert.match(await details(page, 0), /amq\.topic.*home\.hall\.heat.*content_type text\/plain.*unit °C/s);
  });

  await t.test("the stream protocol", async () => {
    await ask("PUT", "queues/%2F/events", { arguments: { "x-queue-type": "stream" } });
    const gzipped = batch(gzipSync, 1, record(data("first")), record(data("second")));
    await publishStream(t, stream, "events", record(order), gzipped, record(value("a text")), record(utf8("no AMQP")));
    assert.deepEqual(await look(page, origin, "events"), ["two pizzas", "first", "second", "a text", "no AMQP"]);
    assert.match(await details(page, 0), /message_id order-17.*tenant <b>north/s);
    await page.getByLabel("From offset").fill("2");
    await page.getByRole("button", { name: "Look again" }).click();
    await page.getByText("offset 0", { exact: true }).waitFor({ state: "detached" });
    assert.deepEqual(await page.locator(".messages .excerpt").allTextContents(), ["second", "a text", "no AMQP"]);
  });

  await t.test("their connections", async () => {
    for (const protocol of ["AMQP 1-0", "MQTT 5.0", "stream"]) {
      await page.goto(`${origin}/#/connections`);
      await page.getByRole("row").filter({ hasText: protocol }).getByRole("link").click();
      await page.getByText(`${protocol}, without TLS`).waitFor();
      assert.doesNotMatch(await page.getByRole("main").innerText(), /undefined|NaN/);
    }
  });
  assert.deepEqual(errors, []);
});
