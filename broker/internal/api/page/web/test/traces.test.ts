// Traces on the page: an operator finds out where messages went.
import assert from "node:assert/strict";
import { test } from "node:test";
import { api, declare, open, program, signIn, until, url } from "./browser";

const options = program ? {} : { skip: "there is no Chromium here" };

const send = (exchange: string, key: string, id: string) =>
  api("POST", `exchanges/%2F/${exchange}/publish`, {
    routing_key: key,
    properties: { message_id: id, headers: { customer: id } },
    payload: `<b>${id}</b>`,
    payload_encoding: "string",
  });

test("an operator finds a dead letter and a message without a binding, and follows live", options, async (t) => {
  const browser = await open();
  t.after(async () => {
    await browser.close();
    for (const { name } of await api<{ name: string }[]>("GET", "message-traces")) {
      await api("DELETE", `message-traces/%2F/${name}`);
    }
    for (const queue of ["traced", "traced.dead"]) await api("DELETE", `queues/%2F/${queue}`);
  });
  await api("PUT", "exchanges/%2F/unbound", { type: "topic" });
  t.after(() => api("DELETE", "exchanges/%2F/unbound"));
  await declare("traced.dead");
  await declare("traced", { "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "traced.dead" });
  const page = await browser.newPage({ viewport: { width: 1366, height: 768 } });
  const button = (name: string) => page.getByRole("button", { name, exact: true });
  const list = () => page.getByRole("navigation").getByRole("link", { name: "Traces" }).click();
  const find = (id: string) =>
    until(`the search finds only ${id}`, async () => {
      if ((await page.locator(".story h2").allTextContents()).join() === id) return true;
      if (await page.getByText("The trace holds").isVisible()) await button("Search").click();
      return false;
    });
  await page.goto(url);
  await signIn(page);
  await list();
  await button("Keep a trace").click();
  await page.getByLabel("Name", { exact: true }).fill("orders");
  await button("Start the trace").click();
  await page.getByText("No message matches.").waitFor();
  await send("amq.default", "traced", "order-1");
  await send("amq.default", "traced", "order-2");
  await send("unbound", "oder.new", "order-3");
  await api("POST", "queues/%2F/traced/get", { count: 1, ackmode: "reject_requeue_false", encoding: "auto" });

  await page.getByLabel("What happened").selectOption({ label: "Dead-lettered" });
  await find("order-1");
  await page.getByText('It was last seen in queue "traced.dead".').waitFor();
  await page.getByLabel("What happened").selectOption({ label: "Matched no binding" });
  await find("order-3");
  assert.equal(await page.getByText("See the bindings").getAttribute("href"), "#/exchanges/%2F/unbound");
  await page.getByLabel("What happened").selectOption({ label: "Anything" });
  await page.getByLabel("Header").fill("customer=order-2");
  await find("order-2");
  assert.equal(await page.locator(".story pre").count(), 0);
  await api("DELETE", "queues/%2F/traced/contents");
  await until("the story has the purge", async () => {
    if (await page.getByText("See who did that").isVisible()) return true;
    if (await page.getByText("The trace holds").isVisible()) await button("Search").click();
    return false;
  });
  await page.getByText("See who did that").click();
  await page.getByRole("row", { name: /queue.purged traced.*guest/ }).waitFor();
  await page.goBack();
  await page.clock.setFixedTime(new Date(2020, 2, 1, 12));
  await button("Yesterday").click();
  await page.getByText("No message matches.").waitFor();
  assert.equal(await page.getByLabel("From").inputValue(), "2020-02-29T00:00");
  assert.equal(await page.getByLabel("Until").inputValue(), "2020-03-01T00:00");

  await list();
  await button("Follow live").click();
  await page.getByLabel("Any id").fill("order-4");
  await page.getByLabel("Record bodies too").check();
  await button("Start the trace").click();
  await page.getByText("Waiting for messages…").waitFor();
  await send("amq.default", "traced", "order-4");
  assert.equal(await page.locator(".story pre").textContent(), "<b>order-4</b>");
  await page.getByRole("button", { name: "Stop the trace" }).click();
  await page.getByText("ended", { exact: true }).waitFor();
});
