// The first view's charts and "Needs attention", in a real browser.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import axe from "axe-core";
import type { Browser, Page } from "playwright-core";
import type { Finding } from "../src/types";
import { api, open, program, signIn, url } from "./browser";

const options = program ? {} : { skip: "there is no Chromium here" };
const key = "<i>order</i>.craeted";
let browser: Browser;

const publish = (exchange: string, routing_key: string) =>
  api("POST", `exchanges/overview/${exchange}/publish`, {
    properties: {},
    routing_key,
    payload: "m",
    payload_encoding: "string",
  });

before(async () => {
  if (!program) return;
  await api("PUT", "vhosts/overview");
  await api("PUT", "users/overseer", { password: "overseer", tags: "management" });
  await api("PUT", "permissions/overview/overseer", { configure: ".*", write: ".*", read: ".*" });
  await api("PUT", "queues/overview/unread", { durable: true });
  for (let i = 0; i < 3; i++) await publish("amq.default", "unread");
  await publish("amq.topic", key);
  browser = await open();
});
after(async () => {
  if (!program) return;
  await browser.close();
  await api("DELETE", "users/overseer");
  await api("DELETE", "vhosts/overview");
});

/** start opens the first view for a user of one vhost. The page's timers run fast, so that it polls often. */
async function start(prepare?: (page: Page) => Promise<unknown>): Promise<Page> {
  const page = await browser.newPage({ viewport: { width: 1280, height: 800 } });
  page.setDefaultTimeout(20_000);
  await page.addInitScript(() => {
    const later = window.setTimeout;
    Object.assign(window, { setTimeout: (f: () => void, ms = 0) => later(f, Math.min(ms, 500)) });
  });
  await prepare?.(page);
  await page.goto(url);
  await signIn(page, "overseer", "overseer");
  return page;
}

test(
  "the first view charts the user's vhosts, and names unroutable publishes until they are cured",
  options,
  async () => {
    const page = await start();
    const attention = page.getByRole("region", { name: "Needs attention" });
    const lost = attention.getByRole("listitem").filter({ hasText: "1 message reached no queue" });
    await lost.getByText(key).waitFor();
    await lost.getByText("Bind or declare a queue for this key").waitFor();
    assert.equal(await lost.getByRole("link").first().getAttribute("href"), "#/exchanges/overview/amq.topic");
    await api("POST", "bindings/overview/e/amq.topic/q/unread", { routing_key: key });
    await page.getByRole("img", { name: /^Backlog: now Ready 3, Unacked 0;/ }).waitFor();
    await page.getByRole("img", { name: /^Failures: now Redelivered 0\/s, Unroutable/ }).waitFor();
    const day = page.waitForResponse((answer) => answer.url().endsWith("history?age=86400&incr=600") && answer.ok());
    await page.getByRole("button", { name: "1 day" }).click();
    await day;
    await lost.waitFor({ state: "detached" });
    await page.getByRole("table", { name: "Queues" }).getByRole("link", { name: "unread" }).click();
    await attention.getByText("It has messages, but no consumer. Start a consumer.").waitFor();
    await page.getByRole("button", { name: "1 day", pressed: true }).waitFor();
    await page.close();
  },
);

// A consumer is stuck only after minutes, so this test supplies the broker's findings.
test("stuck consumers and loops name their connections, and leave the queues in sight", options, async () => {
  const channel = { name: "c (1)", number: 1, connection_name: "c", node: "b", peer_host: "", peer_port: 1, user: "u" };
  const one = {
    vhost: "overview",
    queue: "unread",
    channel_details: { ...channel, user_provided_name: "<b>mail</b>" },
  };
  const stuck = Array.from({ length: 20 }, (_, i) => ({ ...one, consumer_tag: `w${i}`, messages: 10, age: 180_000 }));
  const findings: Finding[] = [
    { reason: "stuck_consumers", advice: "Check the program.", count: 25, cases: stuck },
    { reason: "redelivery_loop", advice: "Read the log.", count: 1, cases: [{ ...one, returns: 12 }] },
  ];
  const page = await start((page) => page.route("**/api/attention", (route) => route.fulfill({ json: findings })));
  const attention = page.getByRole("region", { name: "Needs attention" });
  await attention
    .getByText("<b>mail</b> (consumer w0) holds 10 messages, and has acknowledged none for 3 min.")
    .waitFor();
  await attention.getByText("<b>mail</b> got a message that was returned 12 times.").waitFor();
  const row = await page.getByRole("row", { name: /unread/ }).boundingBox();
  assert.ok(row && row.y + row.height < 700, `the first queue is at ${row?.y} px, want it on the first screen`);
  await attention.getByText("23 more").click();
  await attention.getByText("(consumer w19)").waitFor();
  await page.evaluate(axe.source);
  assert.deepEqual(await page.evaluate("axe.run('main').then((r) => r.violations.map((v) => v.id))"), []);
  await page.setViewportSize({ width: 360, height: 740 });
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 360);
  await page.close();
});

test("many findings name their queues, offer a retry, and leave the queues in sight", options, async () => {
  const one = { vhost: "overview", queue: "unread", messages: 3 };
  const advice = "Do something about it. ".repeat(5);
  const findings: Finding[] = [
    { reason: "no_consumers", advice, count: 1, cases: [{ ...one, dead_letters: true }] },
    { reason: "discarding", advice, count: 1, cases: [{ ...one, cause: "no_route" }] },
    ...(["unavailable", "near_limit", "growing", "old_messages"] as const).map((reason) => ({
      reason,
      advice,
      count: 1,
      cases: [one],
    })),
  ];
  const page = await start((page) => page.route("**/api/attention", (route) => route.fulfill({ json: findings })));
  await page.setViewportSize({ width: 1366, height: 768 });
  const attention = page.getByRole("region", { name: "Needs attention" });
  await attention.getByText("3 messages discarded, because the dead-letter exchange routes to no queue.").waitFor();
  assert.equal(await attention.getByRole("link", { name: "unread" }).count(), findings.length);
  const row = await page.getByRole("row", { name: /unread/ }).boundingBox();
  assert.ok(row && row.y + row.height < 768, `the first queue is at ${row?.y} px, want it on the first screen`);
  const hidden = () => attention.getByRole("list").evaluate((list) => list.scrollHeight - list.clientHeight);
  assert.equal(await hidden(), 0, "want no reason cut off");
  await attention.getByRole("button", { name: "Show what to do" }).click();
  await attention.getByText(advice).last().waitFor();
  assert.equal(await hidden(), 0, "want no advice cut off");
  await attention.getByRole("link", { name: "Retry…" }).click();
  await page.getByRole("dialog").waitFor();
  await page.close();
});
