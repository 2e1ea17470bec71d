// The forms for arguments, policies, headers and limits, in a real browser.
import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";
import axe from "axe-core";
import type { Browser, Page } from "playwright-core";
import { api, open, program, signIn, until, url } from "./browser";

const options = program ? {} : { skip: "there is no Chromium here" };
let browser: Browser;
let page: Page;
const errors: string[] = [];
const administrator = { Authorization: `Basic ${btoa("guest:guest")}` };

// The tests' user sees only their virtual host, so its forms preselect that one.
before(async () => {
  if (!program) return;
  await api("PUT", "vhosts/forms", {});
  await api("PUT", "users/forms", { password: "forms", tags: "policymaker" });
  await api("PUT", "permissions/forms/forms", { configure: ".*", write: ".*", read: ".*" });
  await api("PUT", "permissions/forms/guest", { configure: ".*", write: ".*", read: ".*" });
  await api("PUT", "exchanges/forms/dead", { type: "fanout" });
  browser = await open();
  page = await browser.newPage({ viewport: { width: 1280, height: 800 } });
  page.setDefaultTimeout(10_000);
  page.on("pageerror", (e) => errors.push(e.message));
  await page.goto(url);
  await signIn(page, "forms", "forms");
  await page.getByRole("button", { name: "Sign out" }).waitFor();
});
afterEach(() => assert.deepEqual(errors.splice(0), [], "errors on the page"));
after(async () => {
  if (!program) return;
  await browser?.close();
  await api("DELETE", "vhosts/forms");
  await api("DELETE", "users/forms");
});

const field = (label: string) => page.getByLabel(label, { exact: true });
const button = (name: string) => page.getByRole("button", { name, exact: true });

/** closed waits until the dialog is gone. If it stays, the error says what keeps it open. */
async function closed(): Promise<void> {
  const dialog = page.locator("dialog");
  try {
    await dialog.waitFor({ state: "detached" });
  } catch (cause) {
    const invalid = await dialog
      .locator("input:invalid")
      .evaluateAll((all: HTMLInputElement[]) => all.map((e) => `${e.value}: ${e.validationMessage}`));
    const alerts = await dialog.getByRole("alert").allInnerTexts();
    const busy = await dialog.locator("[type=submit]").isDisabled();
    throw new Error(`the dialog stays open: ${JSON.stringify({ invalid, alerts, busy })}`, { cause });
  }
}

/** openForm opens a view, and presses the button that opens a form. */
async function openForm(view: string, name: string): Promise<void> {
  await page.goto(`${url}/#/${view}`);
  await button(name).click();
}

/** keys types a text, in which \t is the Tab key and \n is Enter. */
async function keys(text: string): Promise<void> {
  for (const key of text) await page.keyboard.press(key === "\t" ? "Tab" : key === "\n" ? "Enter" : key);
}

const argumentsOf = async (path: string) => (await api<{ arguments: unknown }>("GET", path)).arguments;

/** accessible checks the open dialog with axe, and that it fits a phone. */
async function accessible(): Promise<void> {
  await page.evaluate(`window.axe || (() => { ${axe.source} })(); 0`);
  const { violations } = (await page.evaluate(
    `axe.run("dialog", { runOnly: ["wcag2a", "wcag2aa", "best-practice"] })`,
  )) as axe.AxeResults;
  assert.deepEqual(
    violations.flatMap((v) => v.nodes.map((n) => `${v.id}: ${n.html.slice(0, 150)}`)),
    [],
  );
  await page.setViewportSize({ width: 360, height: 700 });
  assert.equal(await page.locator("dialog").evaluate((d) => d.scrollWidth - d.clientWidth), 0, "the dialog overflows");
  await page.setViewportSize({ width: 1280, height: 800 });
}

test("a queue gets a TTL and a dead-letter exchange by keyboard, and shows them in words", options, async () => {
  await openForm("queues", "New queue");
  await field("Message TTL").waitFor();
  await keys("brief\t\t1m\tde");
  await page.getByText("No exchange has this name yet").waitFor();
  await page.locator("datalist option[value=dead]").waitFor({ state: "attached" });
  await keys("ad\n");
  await closed();
  assert.deepEqual(await argumentsOf("queues/forms/brief"), {
    "x-message-ttl": 60_000,
    "x-dead-letter-exchange": "dead",
  });
  await page.goto(`${url}/#/queues/forms/brief`);
  await page.getByText("Message TTL 1 min x-message-ttl").waitFor();
});

test("a form that opens before the list of virtual hosts takes the user's one", options, async () => {
  const list = /\/api\/vhosts(\?|$)/;
  let release = () => {};
  const released = new Promise<void>((resolve) => {
    release = resolve;
  });
  await page.route(list, (route) => released.then(() => route.continue()));
  await page.goto(`${url}/#/queues`);
  await page.reload();
  await button("New queue").click();
  await field("Name").fill("early");
  const arrived = page.waitForResponse(list);
  release();
  await (await arrived).finished();
  await page.unrouteAll({ behavior: "wait" });
  await page.evaluate("new Promise((drawn) => requestAnimationFrame(() => requestAnimationFrame(drawn)))");
  await button("Create the queue").click();
  await closed();
  assert.deepEqual(await argumentsOf("queues/forms/early"), {});
});

test("a bad value stops the form, and an unknown argument only warns", options, async () => {
  await openForm("queues", "New queue");
  await field("Name").fill("checked");
  await field("Message TTL").fill("soon");
  await page.getByText("Enter a time, such as").waitFor();
  await button("Create the queue").click();
  assert.ok(
    await field("Message TTL").evaluate((e) => e === document.activeElement),
    "want the focus on the bad value",
  );
  await field("Add an argument").focus();
  await keys("x-max-lenght\n5");
  await button("Did you mean x-max-length?").click();
  assert.equal(await field("Maximum length").inputValue(), "5");
  await field("Add an argument").focus();
  await keys("x-team\nbilling");
  await page.getByText("MirrorMQ doesn't know this argument.").waitFor();
  await field("Add an argument").click();
  await accessible();
  await page.getByRole("option", { name: "Maximum size" }).click();
  await keys("10 MB");
  await field("Message TTL").fill("");
  await keys("\n");
  await closed();
  assert.deepEqual(await argumentsOf("queues/forms/checked"), {
    "x-max-length": 5,
    "x-max-length-bytes": 10_000_000,
    "x-team": "billing",
  });
});

test("a policy's form shows what its pattern matches", options, async () => {
  for (const name of ["jobs.a", "jobs.b", "JOBS.c"]) await api("PUT", `queues/forms/${name}`, { durable: true });
  await api("PUT", "policies/forms/rival", { pattern: "^jobs.b", priority: 3, definition: { "max-length": 1 } });
  await openForm("policies", "New policy");
  await field("Name pattern").fill("^jobs(");
  await page.getByText("The pattern is not a regular expression").waitFor();
  await field("Name pattern").fill("^(?!jobs\\.b)jobs");
  await page.getByText("It matches 1 queue: jobs.a").waitFor();
  await field("Name pattern").fill("^jobs\\.");
  await page.getByText("It matches 2 queues: jobs.a, jobs.b").waitFor();
  await page.getByText("For 1 of them, “rival” wins over this one").waitFor();
  await page.emulateMedia({ colorScheme: "dark" });
  await accessible();
  await field("Maximum length").fill("1000");
  await keys("\n");
  await closed();
  assert.deepEqual((await api<{ definition: unknown }>("GET", "policies/forms/jobs")).definition, {
    "max-length": 1000,
  });
});

test("a policy asks before it removes messages, and its queue marks the overruled limit", options, async () => {
  await api("PUT", "queues/forms/long", { durable: true, arguments: { "x-max-length": 9 } });
  const message = { properties: {}, routing_key: "long", payload: "m", payload_encoding: "string" };
  for (let i = 0; i < 5; i++) await api("POST", "exchanges/forms/amq.default/publish", message);
  const holds = (n: number) => async () =>
    (await api<{ items: { messages_ready: number }[] }>("GET", "queues/forms?page=1&name=long")).items[0]
      ?.messages_ready === n;
  await until("the queue has its messages", holds(5));
  await openForm("policies", "New policy");
  await field("Name pattern").fill("^long");
  for (const limit of [3, 2]) {
    await field("Maximum length").fill(`${limit}`);
    await button("Create the policy").click();
    const question = page.getByRole("dialog", { name: "Go on with this change?" });
    await question.getByText(`The length limit deletes ${5 - limit} of the 5 messages of queue “long”`).waitFor();
    await assert.rejects(api("GET", "policies/forms/long"), /404/);
    await question.getByRole("button", { name: limit === 3 ? "Cancel" : "Go on" }).click();
    await question.waitFor({ state: "detached" });
  }
  await closed();
  await until("the queue is within its limit", holds(2));
  await page.goto(`${url}/#/queues/forms/long`);
  await page
    .getByRole("listitem")
    .filter({ hasText: /9 x-max-length overruled by a policy/ })
    .waitFor();
  await page.getByText("3, because no dead-letter exchange is set").waitFor();
  await button("Publish").click();
  await field("Add a header").focus();
  await keys("delay\n");
  await field("Delay").waitFor();
  await button("Cancel").click();
});

test("changing a policy keeps all its other values", options, async () => {
  const definition = [
    '{"dead-letter-exchange":"","dead-letter-routing-key":"","expires":90001,"ha-mode":"nodes",',
    '"ha-params":["a",{"deep":[9007199254740993,1.5,null,true]}],"max-length":9223372036854775807,"message-ttl":60000}',
  ].join("");
  const path = `${url}/api/policies/forms/kept`;
  const body = `{"pattern":"","apply-to":"streams","priority":-2,"definition":${definition}}`;
  assert.equal((await fetch(path, { method: "PUT", headers: administrator, body })).status, 201);
  const stored = async () => (await fetch(path, { headers: administrator })).text();
  const before = await stored();
  assert.ok(before.includes(definition), before);
  await page.goto(`${url}/#/queues`);
  await openForm("policies", "Change kept");
  assert.equal(await field("Message TTL").inputValue(), "1 min");
  await field("Message TTL").fill("2m");
  await accessible();
  await button("Change the policy").click();
  await closed();
  assert.equal(await stored(), before.replace("60000", "120000"));
});

test("a message gets typed headers and properties, and a binding matches them", options, async () => {
  await api("PUT", "queues/forms/europe", { durable: true });
  await openForm("exchanges/forms/amq.headers", "New binding");
  await keys("europe");
  await field("Headers that must match").selectOption("any");
  await page.getByRole("dialog").getByLabel("Add a header").focus();
  await keys("region\neu\n");
  await closed();
  await button("Publish").click();
  await page.getByRole("dialog").getByLabel("Add a header").focus();
  await keys("region\neu\t\t\tids\n");
  await field("Type of ids").selectOption("list");
  await button("Add an item").click();
  await keys("7");
  await field("Type of Item 1").selectOption("number");
  await accessible();
  await field("Add a property").focus();
  await keys("expi\n1h\n");
  await closed();
  const request = { count: 1, ackmode: "ack_requeue_false", encoding: "auto" };
  const [message] = await api<{ properties: unknown }[]>("POST", "queues/forms/europe/get", request);
  assert.deepEqual(message?.properties, {
    delivery_mode: 2,
    expiration: "3600000",
    headers: { region: "eu", ids: [7] },
  });
});

test("the routing test takes typed headers, and drops a result when they change", options, async () => {
  await api("PUT", "exchanges/forms/sorter", { type: "headers" });
  await api("PUT", "queues/forms/recent", { durable: true });
  await api("POST", "bindings/forms/e/sorter/q/recent", { arguments: { year: 2025 } });
  await page.goto(`${url}/#/exchanges/forms/sorter`);
  await page.getByRole("heading", { name: "sorter" }).waitFor();
  await field("Add a header").focus();
  await keys("year\n2025\n");
  const nowhere = page.getByText("Nowhere: no binding matches");
  await nowhere.waitFor(); // The text 2025 is not the number.
  await field("Type of year").selectOption("number");
  await nowhere.waitFor({ state: "detached" });
  await button("Find out").click();
  await page.getByText("To 1 queue: recent").waitFor();
});

test("an exchange's form follows its type, and takes free entries without a catalogue", options, async () => {
  await openForm("exchanges", "New exchange");
  await keys("later");
  await field("Type").selectOption("x-delayed-message");
  await field("Routes as").selectOption("topic");
  await button("Create the exchange").click();
  await closed();
  assert.deepEqual(await argumentsOf("exchanges/forms/later"), { "x-delayed-type": "topic" });

  await page.route("**/api/arguments", (route) => route.fulfill({ status: 404, json: { reason: "Not Found" } }));
  await page.reload();
  await button("New exchange").click();
  await keys("older\t\talternate-exchange\ndead\n");
  await closed();
  await page.unrouteAll();
  assert.deepEqual(await argumentsOf("exchanges/forms/older"), { "alternate-exchange": "dead" });
});

test("an administrator sets limits and an operator policy", options, async () => {
  await api("PUT", "vhost-limits/forms/max-connections", { value: 50 });
  await button("Sign out").click();
  await signIn(page);
  await button("Sign out").waitFor();
  await page.goto(`${url}/#/vhosts`);
  await page.getByText("50 connections").waitFor();
  await button("Change forms").click();
  await field("Firehose (tracing)").selectOption("on");
  await field("Maximum connections").fill("");
  await field("Maximum queues").fill("many");
  await page.getByText("Enter a whole number").waitFor();
  await field("Maximum queues").fill("100");
  await keys("\n");
  await closed();
  assert.deepEqual(await api("GET", "vhost-limits/forms"), [{ vhost: "forms", value: { "max-queues": 100 } }]);
  await page.getByRole("cell", { name: "on", exact: true }).waitFor();

  await openForm("policies", "New operator policy");
  await keys("^capped");
  await field("Virtual host").selectOption("forms");
  await field("Message TTL").fill("1d");
  assert.equal(await field("Dead-letter exchange").count(), 0, "want only the settings of operator policies");
  await keys("\n");
  await closed();
  const { definition } = await api<{ definition: unknown }>("GET", "operator-policies/forms/capped");
  assert.deepEqual(definition, { "message-ttl": 86_400_000 });
});
