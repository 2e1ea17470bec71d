// Does the daily tasks on MirrorMQ's page and on RabbitMQ's, and compares the clicks and keys that they take.
// The script internal/systemtest/page/tasks starts both brokers, and runs this file.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { type TestContext, test } from "node:test";
import type { Browser, Page } from "playwright-core";
import { api, open, program, signIn, until } from "./browser";
import { type Broker, tasks } from "./daily";
import { type Effort, listen } from "./effort";

function variable(name: string): string {
  return process.env[name] ?? assert.fail(`${name} is not set: run make measure NAME=page-tasks`);
}

const backlogs = { mails: 12, metrics: 5, orders: 3, payments: 2, reports: 20 };
const argumentsOf: Record<string, object> = {
  metrics: { "x-max-length": 5 }, // It is full, so MirrorMQ lists it above the biggest backlog.
  orders: { "x-dead-letter-exchange": "dead" },
};
const consumed = ["billing", "shipping", "tracking"];
const names = [...Object.keys(backlogs), ...consumed, "audit", "orders.dead"];
for (let i = names.length; i < 40; i++) names.push(`jobs.${i}`);

/** prepare gives a broker 40 queues, some of them with messages, dead letters or a consumer. */
async function prepare(t: TestContext, origin: string, amqp: string): Promise<Broker> {
  const ask: Broker["api"] = (method, path, body, as) => api(method, path, body, as, origin);
  await ask("PUT", "exchanges/%2F/dead", { type: "fanout", durable: true });
  await ask("PUT", "exchanges/%2F/events", { type: "topic", durable: true });
  for (const name of names) {
    await ask("PUT", `queues/%2F/${name}`, { durable: true, arguments: argumentsOf[name] ?? {} });
  }
  await ask("POST", "bindings/%2F/e/dead/q/orders.dead", { routing_key: "" });
  for (const queue of consumed) {
    const child = spawn(variable("MIRRORMQ"), ["consume", queue, "--follow", "--url", amqp], { stdio: "ignore" });
    t.after(() => child.kill("SIGKILL"));
  }
  for (const [queue, length] of Object.entries(backlogs)) {
    for (let i = 1; i <= length; i++) {
      const message = { properties: {}, routing_key: queue, payload: `${queue} ${i}`, payload_encoding: "string" };
      await ask("POST", "exchanges/%2F/amq.default/publish", message);
    }
  }
  await ask("POST", "queues/%2F/orders/get", { count: 3, ackmode: "reject_requeue_false", encoding: "auto" });
  type Queue = { messages: number; consumer_details: { channel_details: { connection_name?: string } }[] };
  const queue = (name: string) => ask<Queue>("GET", `queues/%2F/${name}`);
  let consumer = "";
  await until(`the statistics of ${origin} are complete`, async () => {
    consumer = (await queue("shipping")).consumer_details[0]?.channel_details.connection_name ?? "";
    await ask("GET", `connections/${encodeURIComponent(consumer)}`);
    const listed = await ask<Queue[]>("GET", "queues");
    return (
      consumer !== "" && listed.reduce((n, q) => n + q.messages, 0) === Object.values(backlogs).reduce((a, b) => a + b)
    );
  });
  return { api: ask, consumer };
}

async function signInToRabbit(page: Page): Promise<void> {
  // A refresh replaces the links on the page, and could swallow a click.
  await page.evaluate(() => localStorage.setItem("rabbitmq.interval", ""));
  await page.locator('[name="username"]').fill("guest");
  await page.locator('[name="password"]').fill("guest");
  await page.getByRole("button", { name: "Login" }).click();
}

/** play does all tasks on one broker's page, each from a freshly loaded first view. */
async function play(t: TestContext, browser: Browser, side: "ours" | "rabbit") {
  const prefix = side === "ours" ? "" : "RABBIT_";
  const origin = variable(`${prefix}HTTP_URL`);
  const broker = await prepare(t, origin, variable(`${prefix}AMQP_URL`));
  const page = await browser.newPage({ viewport: { width: 1280, height: 800 } });
  const firstView = page.getByRole("heading", { level: 1, name: side === "ours" ? "Queues" : "Overview" });
  await page.goto(origin);
  await (side === "ours" ? signIn(page) : signInToRabbit(page));
  await firstView.waitFor();
  const spent = await listen(page);
  const efforts: Effort[] = [];
  const failures: string[] = [];
  for (const task of tasks) {
    await page.goto(origin);
    await firstView.waitFor();
    try {
      await assert.rejects(task.check(broker, page), "it was done before it began");
      await task[side](page);
      await until("it is done", () => task.check(broker, page).then(() => true));
      efforts.push(await spent());
    } catch (e) {
      failures.push(`${side}: ${task.name}: ${e}`);
      await spent().catch(() => {}); // The next task counts from zero.
    }
  }
  return { efforts, failures };
}

const total = (e: Effort) => e.clicks + e.keys;
const cell = (e: Effort) => `${total(e)} (${e.clicks} + ${e.keys})`;
const options = program ? {} : { skip: "there is no Chromium here" };

test("no daily task takes more input than with RabbitMQ, and five take at most half", options, async (t) => {
  const browser = await open();
  t.after(() => browser.close());
  const [ours, theirs] = await Promise.all([play(t, browser, "ours"), play(t, browser, "rabbit")]);
  const failures = [...ours.failures, ...theirs.failures];
  assert.ok(failures.length === 0, failures.join("\n"));
  const rows = tasks.map(({ name }, i) => {
    const [our, their] = [ours.efforts[i], theirs.efforts[i]];
    assert.ok(our && their && total(our) > 0, `no input was counted for “${name}”`);
    return { name, our, their, half: 2 * total(our) <= total(their) };
  });
  const line = (name: string, ...cells: string[]) =>
    console.log(`| ${[name.padEnd(53), ...cells.map((c) => c.padEnd(12))].join(" | ")} |`);
  line("task: total (clicks + keys)", "MirrorMQ", "RabbitMQ", "half or less");
  line("---", "---", "---", "---");
  for (const r of rows) line(r.name, cell(r.our), cell(r.their), r.half ? "yes" : "");
  const lost = rows.filter((r) => total(r.our) > total(r.their)).map((r) => r.name);
  assert.deepEqual(lost, [], "these tasks take more input than with RabbitMQ");
  const halved = rows.filter((r) => r.half).length;
  assert.ok(halved >= 5, `${halved} tasks take at most half of RabbitMQ's input, want at least 5`);
});
