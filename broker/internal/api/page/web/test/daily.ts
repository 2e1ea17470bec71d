// Ten daily tasks of an operator, each with the shortest path that we know on both brokers' pages.
// A path begins at the first view. Nobody searches, because both pages show all queues at once.
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { until } from "./browser";
import { type, write } from "./effort";

/** Broker is one of the two brokers, seen through its HTTP API. */
export interface Broker {
  api: <T = unknown>(method: string, path: string, body?: unknown, as?: string) => Promise<T>;
  /** consumer names the connection that consumed from the queue shipping before the tasks began. */
  consumer: string;
}

export interface Task {
  name: string;
  ours: (page: Page) => Promise<unknown>;
  rabbit: (page: Page) => Promise<unknown>;
  /** check throws unless the task is done. It is the same for both brokers, and must throw before the task. */
  check: (broker: Broker, page: Page) => Promise<unknown>;
}

const queuesTab = /^Queues( and Streams)?$/; // RabbitMQ 3.10 has the shorter name.
const link = (page: Page, name: string | RegExp) => page.getByRole("link", { name, exact: true });
const button = (page: Page, name: string) => page.getByRole("button", { name, exact: true });
const queueRow = (page: Page, name: string) =>
  page
    .getByRole("table", { name: "Queues" })
    .getByRole("row")
    .filter({ has: link(page, name) });

async function follow(page: Page, ...names: (string | RegExp)[]): Promise<void> {
  for (const name of names) await link(page, name).click();
}

/** unfold opens a section of RabbitMQ's page for free, because that page remembers open sections from day to day. */
async function unfold(page: Page, title: string) {
  const heading = page.getByRole("heading", { name: title, level: 2 });
  const section = heading.locator("xpath=following-sibling::div[1]");
  await heading.waitFor();
  if (!(await section.isVisible())) await heading.dispatchEvent("click");
  await until(`“${title}” is open`, () => section.evaluate((e) => e.clientHeight > 0 && e.style.height === ""));
  return section;
}

/** addArgument fills a row of RabbitMQ's arguments with the link that sets the name and the type. */
async function addArgument(page: Page, form: string, title: string, value: string): Promise<void> {
  const section = page.locator(`form[action="${form}"]`);
  await section.getByText(title, { exact: true }).click();
  await write(section.locator('[name$="_mfvalue"]').nth(-2), value);
}

interface Got {
  payload: string;
  properties: { headers?: object };
}

/** messages returns a queue's messages and leaves them there. RabbitMQ's counts would be seconds behind. */
const messages = (b: Broker, queue: string) =>
  b.api<Got[]>("POST", `queues/%2F/${queue}/get`, { count: 100, ackmode: "ack_requeue_true", encoding: "auto" });

export const tasks: Task[] = [
  {
    name: "find the queue with the biggest backlog",
    ours: (page) => page.getByRole("table", { name: "Queues" }).getByRole("button", { name: "Ready" }).click(),
    rabbit: async (page) => {
      await follow(page, queuesTab);
      const ready = page.locator('a[sort="messages_ready"]');
      await ready.click();
      await ready.filter({ hasText: "△" }).click();
    },
    check: async (_, page) => {
      const links = page.locator('table tbody tr > :is(td, th):not(.number) a[href^="#/queues/"]');
      assert.deepEqual((await links.allTextContents()).slice(0, 2), ["reports", "mails"]);
    },
  },
  {
    name: "look at a queue's next message",
    ours: (page) => queueRow(page, "payments").getByTitle("Look at the messages").click(),
    rabbit: async (page) => {
      await follow(page, queuesTab, "payments");
      await unfold(page, "Get messages");
      await button(page, "Get Message(s)").click();
    },
    check: async (broker, page) => {
      assert.ok(await page.locator("pre", { hasText: "payments 1" }).isVisible(), "the page shows the body");
      assert.equal((await messages(broker, "payments")).length, 2);
    },
  },
  {
    name: "purge a queue",
    ours: async (page) => {
      await button(page, "Purge mails").click();
      await page.getByRole("dialog").getByRole("button", { name: "Remove" }).click();
    },
    rabbit: async (page) => {
      await follow(page, queuesTab, "mails");
      await unfold(page, "Purge");
      await button(page, "Purge Messages").click();
    },
    check: async (broker, page) => {
      assert.ok(await page.getByText(/Purged “mails”|Queue purged/).isVisible(), "the page reports the purge");
      assert.deepEqual(await messages(broker, "mails"), []);
    },
  },
  {
    name: "declare a queue with a TTL and a dead-letter exchange",
    ours: async (page) => {
      await button(page, "New queue").click();
      await type(page, "invoices");
      await write(page.getByLabel("Message TTL"), "1m\tdead\n");
    },
    rabbit: async (page) => {
      await follow(page, queuesTab);
      await write((await unfold(page, "Add a new queue")).locator('[name="name"]'), "invoices");
      await addArgument(page, "#/queues", "Message TTL", "60000");
      await addArgument(page, "#/queues", "Dead letter exchange", "dead\n");
    },
    check: async (broker) => {
      const queue = await broker.api<{ arguments: Record<string, unknown> }>("GET", "queues/%2F/invoices");
      const { "x-queue-type": _, ...given } = queue.arguments;
      assert.deepEqual(given, { "x-message-ttl": 60_000, "x-dead-letter-exchange": "dead" });
    },
  },
  {
    name: "limit the length of queues by a policy",
    ours: async (page) => {
      await follow(page, "Admin", "Policies");
      await button(page, "New policy").click();
      await type(page, "^jobs"); // The form proposes the name jobs.
      await write(page.getByLabel("Maximum length", { exact: true }), "10000\n");
    },
    rabbit: async (page) => {
      await follow(page, "Admin", "Policies");
      await write((await unfold(page, "Add / update a policy")).locator('[name="name"]'), "jobs\t^jobs");
      await addArgument(page, "#/policies", "Max length", "10000\n");
    },
    check: async (broker) => {
      const { pattern, definition } = await broker.api<Record<string, unknown>>("GET", "policies/%2F/jobs");
      assert.deepEqual([pattern, definition], ["^jobs", { "max-length": 10_000 }]);
    },
  },
  {
    name: "bind a queue to an exchange",
    ours: async (page) => {
      await follow(page, "Exchanges", "events");
      await button(page, "New binding").click();
      await type(page, "audit\torder.#\n");
    },
    rabbit: async (page) => {
      await follow(page, "Exchanges", "events");
      await write(
        (await unfold(page, "Bindings")).locator('form[method="post"] [name="destination"]'),
        "audit\torder.#\n",
      );
    },
    check: async (broker) => {
      const all = await broker.api<{ routing_key: string }[]>("GET", "bindings/%2F/e/events/q/audit");
      assert.equal(all.map((b) => b.routing_key).join(), "order.#");
    },
  },
  {
    name: "publish a test message with a header",
    ours: async (page) => {
      await queueRow(page, "audit").getByRole("link", { name: "audit" }).click();
      await button(page, "Publish").click();
      await type(page, "test\tregion\teu\n");
    },
    rabbit: async (page) => {
      await follow(page, queuesTab, "audit");
      const section = await unfold(page, "Publish message");
      await write(section.locator("textarea"), "test");
      await write(section.locator('[name="headers_1_mfkey"]'), "region\teu\n");
    },
    check: async (broker) => {
      const found = (await messages(broker, "audit")).map((m) => [m.payload, m.properties.headers]);
      assert.deepEqual(found, [["test", { region: "eu" }]]);
    },
  },
  {
    name: "retry dead letters",
    ours: async (page) => {
      await queueRow(page, "orders.dead").getByRole("link", { name: "orders.dead" }).click();
      await button(page, "Retry or move…").click();
      await button(page, "Retry").click();
    },
    rabbit: async (page) => {
      await follow(page, queuesTab, "orders.dead");
      await write((await unfold(page, "Move messages")).locator('[name="dest-queue"]'), "orders\n");
    },
    check: async (broker) => {
      assert.equal((await messages(broker, "orders")).length, 3);
      assert.deepEqual(await messages(broker, "orders.dead"), []);
    },
  },
  {
    name: "close the connection of a queue's consumer",
    ours: async (page) => {
      await queueRow(page, "shipping").getByRole("link", { name: "shipping" }).click();
      await button(page, "Close the connection").click();
      await page.getByRole("dialog").getByRole("button", { name: "Close the connection" }).click();
    },
    rabbit: async (page) => {
      await follow(page, queuesTab, "shipping");
      await (await unfold(page, "Consumers")).locator('a[href^="#/channels/"]').click();
      await page.locator('#main a[href^="#/connections/"]').click();
      await unfold(page, "Close this connection");
      await button(page, "Force Close").click();
    },
    check: (broker) => assert.rejects(broker.api("GET", `connections/${encodeURIComponent(broker.consumer)}`), /: 404/),
  },
  {
    name: "add a user with permissions",
    ours: async (page) => {
      await follow(page, "Admin");
      await button(page, "New user").click();
      await type(page, "shop\tcorrect-horse\n");
      await page.getByRole("rowheader", { name: "shop" }).waitFor();
      await button(page, "New permission").click();
      await type(page, "s"); // The list of users has the focus.
      await button(page, "Set the permissions").click();
    },
    rabbit: async (page) => {
      await follow(page, "Admin");
      const section = await unfold(page, "Add a user");
      await write(section.locator('[name="username"]'), "shop");
      await write(section.locator('[name="password"]'), "correct-horse\tcorrect-horse\n");
      await follow(page, "shop");
      await button(page, "Set permission").click();
    },
    check: async (broker) => {
      const { configure, write, read } = await broker.api<Record<string, string>>("GET", "permissions/%2F/shop");
      assert.deepEqual([configure, write, read], [".*", ".*", ".*"]);
      // A wrong password would get another reason.
      await assert.rejects(broker.api("GET", "whoami", undefined, "shop:correct-horse"), /Not management user/);
    },
  },
];
