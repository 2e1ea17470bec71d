// The page tells what has happened: its errors stay, its views are current, and its forms spare the work of others.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { connect } from "node:net";
import { type TestContext, test } from "node:test";
import { promisify } from "node:util";
import { plainly } from "../src/api";
import type { Account, Cluster, Overview, Policy, Queue, Vhost } from "../src/types";
import { merged } from "../src/update";
import { api, open, program, signIn, until } from "./browser";
import { binary, cluster } from "./cluster";

const options = program && binary ? {} : { skip: "this needs Chromium and MIRRORMQ" };
const everything = { configure: ".*", write: ".*", read: ".*" };

async function start(t: TestContext) {
  const [b1, b2, b3] = await cluster(t, { mqtt: "127.0.0.1:0" });
  assert.ok(b1 && b2 && b3);
  const ask = <T>(method: string, path: string, body?: unknown) => api<T>(method, path, body, undefined, b1.origin);
  await ask("PUT", "vhosts/shop");
  await ask("PUT", "permissions/shop/guest", everything);
  const browser = await open();
  t.after(() => browser.close());
  const page = await browser.newPage({ viewport: { width: 1280, height: 800 } });
  // The page must not need its next poll. Only shorter timers run.
  await page.addInitScript(() => {
    const later = window.setTimeout;
    const polls = (ms: number) => ms >= 2000 && !sessionStorage.getItem("polls");
    Object.assign(window, { setTimeout: (f: () => void, ms = 0) => later(f, polls(ms) ? 1e9 : ms) });
  });
  await page.goto(b1.origin);
  await signIn(page);
  const see = (text: string | RegExp) => page.getByText(text).first().waitFor();
  await see("Sign out");
  const dialog = page.getByRole("dialog");
  return {
    brokers: [b1, b2, b3] as const,
    page,
    dialog,
    ask,
    see,
    click: (name: string) => page.getByRole("button", { name, exact: true }).last().click(),
    fill: (label: string, text: string) => page.getByLabel(label, { exact: true }).fill(text),
    closed: () => dialog.first().waitFor({ state: "detached" }),
    go: async (address: string) => {
      await page.goto(`${b1.origin}/#/none`); // The previous view must not pass for the next one.
      await see("There is no such page.");
      await page.goto(`${b1.origin}/#/${address}`);
    },
    declare: (name: string, args = {}) => ask("PUT", `queues/shop/${name}`, { durable: true, arguments: args }),
    publish: (routing_key: string, payload: string, exchange = "amq.default") =>
      ask("POST", `exchanges/shop/${exchange}/publish`, {
        properties: {},
        routing_key,
        payload,
        payload_encoding: "string",
      }),
    define: (kind: string, all: object[]) =>
      ask("POST", "definitions", { [kind]: all.map((one) => ({ vhost: "shop", ...one })) }),
  };
}

type Scene = Awaited<ReturnType<typeof start>>;

/** connectDevice connects to b2 with a persistent session of MQTT 3.1.1. It returns the connection's address in the page. */
async function connectDevice({ ask }: Scene, t: TestContext, client: string): Promise<string> {
  const { listeners = [] } = await ask<Overview>("GET", "overview");
  const port = listeners.find((l) => l.node === "b2" && l.protocol === "mqtt")?.port;
  assert.ok(port, "want an MQTT listener at b2");
  const socket = connect(port, "127.0.0.1").on("error", () => {});
  t.after(() => socket.destroy());
  const text = (s: string) => [0, s.length, ...Buffer.from(s)];
  const body = [...text("MQTT"), 4, 0, 0, 0, ...text(client)];
  socket.write(Buffer.from([0x10, body.length, ...body]));
  await once(socket, "data");
  const session = () => ask<{ connection?: string }>("GET", `mqtt/sessions/%2F/${client}`);
  await until("b1 knows the session", async () => !!(await session()).connection);
  return `connections/${encodeURIComponent((await session()).connection ?? "")}`;
}

async function failToDelete({ page, dialog, ask, declare, go, click, see }: Scene) {
  await declare("stubborn");
  await go("queues/shop/stubborn");
  await page.route("**/api/queues/shop/stubborn", (route) =>
    route.request().method() === "DELETE"
      ? route.fulfill({ status: 503, json: { reason: "no leader in time" } })
      : route.continue(),
  );
  await click("Delete");
  await dialog.getByRole("heading", { name: "Delete “stubborn” in “shop”?" }).waitFor();
  await click("Delete the queue");
  await dialog.getByRole("alert").getByText("stubborn: no leader in time").waitFor();
  assert.match(page.url(), /stubborn$/);
  await page.unrouteAll();
  await click("Cancel");
  assert.equal(await page.locator(".lines .failed").count(), 0, "want no notification of a dismissed error");

  // The view vanishes, and takes the dialog with it.
  await click("Publish");
  await ask("DELETE", "queues/shop/stubborn");
  await click("Publish");
  await see("This does not exist, or was deleted.");
  await page.locator(".lines .failed").getByText("No queue has taken the message").waitFor();
}

async function changeUsers({ page, ask, declare, publish, go, click, see }: Scene) {
  await ask("PUT", "users/ann", { password: "ann", tags: "administrator" });
  await ask("PUT", "permissions/shop/ann", everything);
  await declare("salaries");
  await publish("salaries", "a secret");
  await click("Sign out");
  await signIn(page, "ann", "ann");
  await see("Sign out");
  await go("queues/shop/salaries?look");
  await see("a secret");
  await page.context().clearCookies();
  await click("Look again");
  await see("Sign in to go on");
  await signIn(page);
  await page.getByRole("heading", { name: "Queues", exact: true }).waitFor();
  assert.doesNotMatch(await page.content(), /a secret|No queue has taken/);
  await go("queues/shop/salaries");
  await click("Sign out");
  await signIn(page);
  await page.getByRole("heading", { name: "Queues", exact: true }).waitFor();
}

async function shareAPolicy({ ask, go, click, fill, closed, see }: Scene) {
  const path = "policies/shop/shared";
  const policy = { pattern: "^none$", "apply-to": "queues", priority: 0, definition: { "max-length": 9 } };
  const definition = { "max-length": 9, "message-ttl": 1000 };
  await ask("PUT", path, policy);
  await go("policies");
  await click("Change shared");
  await ask("PUT", path, { ...policy, definition });
  await fill("Priority", "3");
  await click("Change the policy");
  await closed();
  assert.deepEqual(await ask("GET", path), { ...policy, vhost: "shop", name: "shared", priority: 3, definition });
  await see("Message TTL");
  await click("Change shared");
  await ask("PUT", path, { ...policy, priority: 5 });
  await fill("Priority", "4");
  await click("Change the policy");
  await see("Somebody else has changed “priority” meanwhile.");
  assert.equal((await ask<Policy>("GET", path)).priority, 5);
  await click("Cancel");
}

async function sharePermissions({ page, ask, go, click, fill, closed }: Scene) {
  await ask("PUT", "users/bob", { password: "bob", tags: "" });
  const forms = [
    ["permissions/shop/bob", everything, "bob in shop", "Write: publish and bind"],
    [
      "topic-permissions/shop/bob",
      { exchange: "amq.topic", write: ".*", read: ".*" },
      "bob for amq.topic",
      "Write: publish",
    ],
  ] as const;
  for (const [path, permission, name, label] of forms) {
    await ask("PUT", path, permission);
    await go("users/bob");
    await click(`Change ${name}`);
    await ask("PUT", path, { ...permission, read: "" });
    await fill(label, "");
    await click("Set the permissions");
    await closed();
    const now = [await ask("GET", path)].flat();
    assert.deepEqual(now, [{ ...permission, user: "bob", vhost: "shop", write: "", read: "" }]);
  }
  await page.getByRole("table", { name: "Topic permissions" }).getByText("nothing").first().waitFor();
}

async function shareOverrides({ ask, declare, go, click, fill, see }: Scene) {
  await declare("tuned");
  await go("queues/shop/tuned");
  await click("Override…");
  await ask("PATCH", "queues/shop/tuned/overrides", { "max-length": 7 });
  await fill("Maximum length", "8");
  await click("Save the overrides");
  await see("Somebody else has changed “max-length” meanwhile.");
  await click("Cancel");
}

async function saveTheDeleted({ ask, go, click, see }: Scene) {
  const shovel = { "src-uri": "amqp:///shop", "src-queue": "a", "dest-uri": "amqp:///shop", "dest-queue": "b" };
  const objects = [
    ["vhosts/brief", {}, "vhosts", "Change the virtual host"],
    ["parameters/shovel/shop/brief", { value: shovel }, "links", "Change the shovel"],
    ["policies/shop/brief", { pattern: "^no$", definition: { "max-length": 1 } }, "policies", "Change the policy"],
  ] as const;
  for (const [path, body, view, submit] of objects) {
    await ask("PUT", path, body);
    await go(view);
    await click("Change brief");
    await see(submit);
    await ask("DELETE", path);
    await click(submit);
    await see("Somebody has deleted this meanwhile. Nothing was saved.");
    await assert.rejects(ask("GET", path), /404/);
    await click("Cancel");
  }
}

async function followActions({ page, ask, declare, publish, go, click, fill, closed, see }: Scene) {
  await declare("live");
  await publish("live", "old news");
  await go("queues/shop/live?look");
  await see("old news");
  await click("1 day");
  await click("Purge");
  await click("Remove 1 message");
  await see("This queue is empty.");
  await page.getByRole("img", { name: /^Messages: now Ready 0,/ }).waitFor();
  await click("Publish");
  await fill("Body", "fresh news");
  await click("Publish");
  await closed();
  await page.locator(".messages").getByText("fresh news").first().waitFor();
  await page.getByRole("img", { name: /^Messages: now Ready 1,/ }).waitFor();
  assert.equal(await page.locator(".legend").first().getByText("Ready").textContent(), "Ready 1");

  await ask("POST", "bindings/shop/e/amq.direct/q/live", { routing_key: "k" });
  await go("exchanges/shop/amq.direct");
  await fill("Routing key", "k");
  await click("Find out");
  await see("To 1 queue");
  await page.getByRole("button", { name: /^Unbind/ }).click();
  await click("Unbind");
  await page.getByText("To 1 queue").waitFor({ state: "detached" });
}

async function search({ page, brokers, declare, publish, go, click, fill, see }: Scene) {
  await declare("long");
  const url = `amqp://${brokers[0].amqp}/shop`;
  await promisify(execFile)(binary, ["publish", "long", "hay", "--count", "4999", "--url", url]);
  await publish("long", "needle");
  await go("queues/shop/long");
  await see("5,000 messages in this queue.");
  // The broker's time decides how far one request gets, so the test cuts the first ones short.
  let cut = 2;
  await page.route("**/long/messages?*", (route) =>
    cut-- > 0 ? route.fulfill({ json: { messages: [], looked_at: 0, next: "0" } }) : route.continue(),
  );
  await fill("Text in messages", " needle ");
  await click("Look at messages");
  await see("1 message of 5,000 that were searched");
  await fill("Text in messages", "thread");
  await click("Look again");
  await see("None of 5,000 messages has “thread”.");
  await page.route("**/long/messages?*", (route) => route.fulfill({ json: { messages: [], looked_at: 9, next: "9" } }));
  await click("Look again");
  await see("None of the first 90 messages has “thread”.");
  await page.unrouteAll();
}

async function nameWithBlanks({ page, ask, declare, go, click, fill, see }: Scene) {
  await declare("orders%20");
  await go("queues?vhost=shop");
  await click("New queue");
  await page.getByLabel("Name", { exact: true }).pressSequentially(" orders eu ");
  await click("Create the queue");
  await see("Created queue “orders eu” in “shop”.");
  await ask("GET", "queues/shop/orders%20eu");
  await fill("Filter by name", "\u00a0orders ");
  await see(/^2 queues of/);
  const names = page.getByRole("table", { name: "Queues" }).getByRole("link");
  assert.deepEqual((await names.allTextContents()).sort(), ["orders eu", "orders␣"]);
  await names.getByText("orders␣").click();
  await page.getByRole("heading", { name: "orders␣ in shop" }).waitFor();
}

async function emptyTheLastPage({ page, define, go, click, see }: Scene) {
  await define(
    "queues",
    Array.from({ length: 101 }, (_, i) => ({ name: `fan.${100 + i}`, durable: true })),
  );
  await go("queues?name=fan.&sort=name&page=3");
  await page.getByLabel("Select fan.200").check();
  await click("Delete");
  await click("Delete the queue");
  await see("Page 2 of 2");
}

async function traceAWideRoute({ ask, declare, define, publish, go, see }: Scene) {
  await declare("fan.200");
  const names = Array.from({ length: 101 }, (_, i) => `fan.${100 + i}`);
  await define(
    "bindings",
    names.map((destination) => ({ source: "amq.fanout", destination, destination_type: "queue", routing_key: "" })),
  );
  await ask("PUT", "message-traces/shop/wide", {});
  await publish("", "to all", "amq.fanout");
  type Found = { stories: { steps: { queues?: string[] }[] }[] };
  const stories = async () => (await ask<Found>("GET", "message-traces/shop/wide/stories")).stories;
  await until("the trace has the message", async () => (await stories()).length > 0);
  const followed = (await stories())[0]?.steps[0]?.queues ?? [];
  await go("traces/shop/wide");
  await see("This story follows only 100 queues of a route.");
  await go(`traces/shop/wide?queue=${names.find((name) => !followed.includes(name))}`);
  await see("A trace records only 100 queues of a route.");
  await ask("DELETE", "message-traces/shop/wide");
}

async function findADeletion({ page, ask, declare, go, click, see }: Scene) {
  for (const name of ["bills", "bills.eu"]) await declare(name);
  await ask("PUT", "queues/%2F/bills", { durable: true });
  for (const path of ["shop/bills", "shop/bills.eu", "%2F/bills"]) await ask("DELETE", `queues/${path}`);
  await go("queues/shop/bills");
  await page.getByRole("link", { name: "See who deleted it" }).click();
  await see("queue.deleted");
  const rows = await page.locator("tbody tr").allInnerTexts();
  assert.deepEqual(
    rows.map((row) => /queue\..*shop/s.exec(row)?.[0].replace(/\s+/g, " ")),
    ["queue.deleted bills type: classic shop", "queue.created bills type: classic shop"],
  );
  await click("Only “bills” in “shop” ✕");
  await see("bills.eu");
}

async function makeShovels({ page, dialog, ask, declare, publish, go, click, fill, see }: Scene) {
  await declare("out");
  await go("links");
  await click("New shovel");
  await fill("Name", "carry");
  await page.getByLabel("Virtual host").selectOption("shop");
  await fill("Source queue", "in");
  await fill("Destination queue", "in");
  await click("Create the shovel");
  await dialog.getByText(/^the source and the destination are the same queue/).waitFor();
  await fill("Destination queue", "");
  await fill("Or destination exchange", "amq.default");
  await fill("Routing key", "out");
  await declare("in");
  await publish("in", "parcel");
  await click("Create the shovel");
  await see("to exchange amq.default with key out");
  await until("the message arrives", async () => (await ask<Queue>("GET", "queues/shop/out")).messages === 1);
  const value = { "src-uri": "amqp://", "src-queue": "x", "dest-uri": "amqp:///shop", "dest-queue": "y" };
  await ask("PUT", "parameters/shovel/shop/astray", { value });
  await go("links");
  await see(/^from queue x in the virtual host \/$/);
  await see(/^to queue y$/);
}

async function publishTwice({ page, declare, go, click, fill, closed, see }: Scene) {
  await declare("once", { "x-message-deduplication": true });
  await go("queues/shop/once");
  const publish = async () => {
    await click("Publish");
    await fill("Add a header", "x-deduplication-header");
    await page.keyboard.press("Enter");
    await fill("Deduplication key", "7");
    await click("Publish");
  };
  await publish();
  await closed();
  await publish();
  await see("The message was dropped as a duplicate");
  await click("Cancel");
}

async function closeADevice(scene: Scene, t: TestContext) {
  const { page, go, click, fill, see } = scene;
  const connection = await connectDevice(scene, t, "lamp");
  await go("devices/sessions/%2F/lamp");
  await see("A session can be deleted only while its client is away.");
  await go(connection);
  await click("Close the connection");
  await fill("Reason", "Wartung für Köln €");
  await click("Close the connection");
  await page.getByRole("heading", { name: "Connections" }).waitFor();
  const events = () => scene.ask<{ items: unknown[] }>("GET", "events?search=connection.closed");
  await until("b1 has the event", async () => (await events()).items.length > 0);
  await go("events");
  await see('reason: "Wartung für Köln €"');
}

async function changeOneself({ page, ask, go, click, fill, see }: Scene) {
  await ask("PUT", "users/eve", { password: "old", tags: "administrator" });
  await click("Sign out");
  await signIn(page, "eve", "old");
  await see("Sign out");
  await go("users/eve");
  await click("Change eve");
  await fill("Password", "new");
  await fill("Maximum connections", "5");
  await click("Change the user");
  await see("Sign in to go on");
  assert.deepEqual((await ask<Account>("GET", "users/eve")).limits, { "max-connections": 5 });
  await signIn(page.getByRole("dialog", { name: "Sign in again" }));
  await page.getByRole("heading", { name: "Queues", exact: true }).waitFor();
}

async function shareAVhost({ ask, go, click, fill, closed }: Scene) {
  await go("vhosts");
  await click("Change shop");
  await ask("PUT", "vhosts/shop", { description: "the shop", tags: ["eu"] });
  await ask("PUT", "vhost-limits/shop/max-queues", { value: 900 });
  await fill("Maximum connections", "800");
  await click("Change the virtual host");
  await closed();
  const { description, tags } = await ask<Vhost>("GET", "vhosts/shop");
  assert.deepEqual([description, tags], ["the shop", ["eu"]]);
  const value = { "max-connections": 800, "max-queues": 900 };
  assert.deepEqual(await ask("GET", "vhost-limits/shop"), [{ vhost: "shop", value }]);
}

async function useAPhone({ page, go }: Scene) {
  await page.setViewportSize({ width: 360, height: 740 });
  const columns = {
    users: ["Configure", "Write", "Read"],
    policies: ["Virtual host", "Priority"],
    links: ["Rate", "Passed"],
  };
  for (const [view, titles] of Object.entries(columns)) {
    await go(view);
    for (const title of titles) {
      const cell = page.locator(`td[data-title="${title}"]`).first();
      await cell.waitFor();
      assert.match(await cell.evaluate((td) => getComputedStyle(td, "::before").content), new RegExp(title));
    }
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 360);
  }
  await page.setViewportSize({ width: 1280, height: 800 });
}

async function readTheClustersNotes({ page, brokers, go, see }: Scene) {
  await promisify(execFile)(binary, ["upgrade", "hold", "--url", brokers[0].origin]);
  await go("cluster");
  await see(/The format level is held at \d+, for the next upgrade/);
  // The other notes need an older release, a heavy load and a damaged disk, so the test adds them to the answers.
  const notes: Partial<Cluster> = {
    upgrade: { held: true, brokers: ["b3"], features: ["pauses", "repairs"] },
    queues_moved: [{ time: "2030-01-01T00:00:00Z", vhost: "shop", queues: "a, b", details: "because it was busy" }],
  };
  await page.route("**/api/cluster?*", async (route) =>
    route.fulfill({ json: { ...(await (await route.fetch()).json()), ...notes } }),
  );
  const cases = [true, false].map((at_least) => ({ vhost: "shop", queue: `${at_least}`, messages: 3, at_least }));
  await page.route("**/api/attention", (route) => route.fulfill({ json: [{ reason: "damaged", count: 2, cases }] }));
  await go("cluster");
  await see(/so that you can go back.*this release runs on b3\. These wait for the next level: pauses; repairs\./);
  await see("a, b in shop, because it was busy.");
  await go("queues");
  await see("true in shop has lost at least 3 messages.");
  await see("false in shop has lost 3 messages.");
  await page.unrouteAll({ behavior: "wait" });
}

async function freezeALeader(scene: Scene, t: TestContext) {
  const { page, dialog, brokers, ask, go, click, see } = scene;
  const [b1, b2, b3] = brokers;
  const view = (at = b1) => api<Cluster>("GET", "cluster", undefined, undefined, at.origin);
  await ask("POST", "cluster/transfer", { group: 1, to: "b2" });
  await go("events");
  await see("group: 1, leader: b2");
  await page.evaluate(() => sessionStorage.setItem("polls", "on"));
  const connection = await connectDevice(scene, t, "heater");
  await go(connection);
  await click("Close the connection");
  b2.freeze();
  t.after(b2.thaw);
  await until("b2 counts as down", async () => (await view()).brokers.some((b) => b.name === "b2" && !b.running));
  await click("Close the connection");
  await dialog.getByRole("alert").getByText("There is no answer from b2").waitFor();
  await see(/This is from .*no answer.* from b2/);
  await click("Cancel");
  await go("connections");
  await see("This may be incomplete, because there is no answer from b2.");

  await go("cluster");
  await page
    .getByRole("row", { name: /^Queues 1 b[13]/ })
    .getByText("Another leader…")
    .click();
  assert.match((await dialog.getByRole("option").allTextContents()).join(), /^b[13]$/);
  await click("Cancel");

  const witnessed = (await Promise.all([view(b1), view(b3)])).flatMap((c) => c.promotions);
  const changes = witnessed.filter((p) => p.group === 1 && p.from === "b2");
  const records = changes.filter((p) => p.term === changes[0]?.term);
  b2.thaw();
  await b2.ready();
  await page.goto(`${b2.origin}/#/cluster`);
  const rows = page
    .getByRole("table", { name: "Changes of leaders" })
    .getByRole("row", { name: /Queues 1 b2 → b[13]/ });
  await until("b2 shows the change as the others have seen it", async () => {
    const shown = await rows.locator("time").evaluateAll((all) => all.map((time) => time.getAttribute("datetime")));
    return records.some((p) => shown.includes(p.when));
  });
  assert.doesNotMatch((await rows.allInnerTexts()).join(), /raft|\s0 ms/);
}

test("the page tells what has happened", options, async (t) => {
  const scene = await start(t);
  const tasks = {
    "the error of a failed action stays in sight": failToDelete,
    "the next user sees nothing of the former one": changeUsers,
    "a policy keeps a colleague's change": shareAPolicy,
    "permissions keep a colleague's change": sharePermissions,
    "a queue's overrides keep a colleague's change": shareOverrides,
    "a virtual host and its limits keep a colleague's change": shareAVhost,
    "saving does not bring back what was deleted": saveTheDeleted,
    "messages, counts and a routing test follow the user's actions": followActions,
    "a search says how far it has come": search,
    "blanks neither spoil a search nor hide in a name": nameWithBlanks,
    "a list that shrinks shows its last page": emptyTheLastPage,
    "a trace says that it follows only 100 queues": traceAWideRoute,
    "a deleted queue leads to its own events": findADeletion,
    "a shovel can't loop, takes amq.default, and shows its virtual host": makeShovels,
    "a dropped duplicate is reported": publishTwice,
    "a connected session can't be deleted, and a close reason keeps its letters": closeADevice,
    "a user changes the own password and a limit": changeOneself,
    "a phone shows the main columns": useAPhone,
    "a held level, moved queues and uncounted losses are shown": readTheClustersNotes,
    "a frozen broker's clients and leadership are told truly": freezeALeader,
  };
  for (const [name, task] of Object.entries(tasks)) await t.test(name, (own) => task(scene, own));
});

test("changes of different keys merge, and those of one key conflict", () => {
  const was = { a: 1, table: { b: 1, c: 1 } };
  assert.deepEqual(merged(was, { a: 1, table: { b: 1, c: 1, d: 1 } }, { a: 2, table: { c: 1 } }), {
    a: 2,
    table: { b: undefined, c: 1, d: 1 },
  });
  assert.deepEqual(merged(was, { ...was, a: 2 }, { ...was, a: 2 }), { ...was, a: 2 });
  assert.throws(() => merged(was, { a: 1, table: { c: 1 } }, { a: 1, table: { b: 2, c: 1 } }), /“b”/);
});

test("RabbitMQ's errors are put into plain words", () => {
  const texts = {
    'Validation failed\n\n[{<<"a">>,1},{<<"b">>,2}] are not recognised': '"a", "b" are not recognised',
    "invalid arg 'x-max-length': {value_negative,-4}": "invalid arg 'x-max-length': -4 is negative",
    "invalid_regexp: read: error parsing regexp: missing )": "The expression for read is invalid: missing )",
    vhost_or_user_not_found: "The user or the virtual host does not exist.",
  };
  for (const [raw, plain] of Object.entries(texts)) assert.equal(plainly(raw), plain);
});
