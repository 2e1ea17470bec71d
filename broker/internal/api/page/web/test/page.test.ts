// The page in a real browser, as people use it.
import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";
import axe from "axe-core";
import type { Browser, BrowserContext, Page } from "playwright-core";
import { api, count, declare, open, program, publish, signIn, url } from "./browser";

const options = program ? {} : { skip: "there is no Chromium here" };
let browser: Browser;
let context: BrowserContext;
let errors: string[];

before(async () => {
  if (program) browser = await open();
});
after(() => browser?.close());
afterEach(async () => {
  await context?.close();
  assert.deepEqual(errors, [], "errors on the page");
});

/** start opens the page, signed in as a user. */
async function start(at = "", user = "guest", password = "guest", more = {}): Promise<Page> {
  errors = [];
  context = await browser.newContext({ viewport: { width: 1280, height: 800 }, ...more });
  context.setDefaultTimeout(10_000);
  const page = await context.newPage();
  page.on("pageerror", (e) => errors.push(e.message));
  page.on("dialog", (d) => errors.push(`a dialog: ${d.message()}`));
  await page.goto(`${url}/${at}`);
  if (user) await signIn(page, user, password);
  return page;
}

/** closed waits until a dialog is removed. A dialog loses its role shortly before the page gets the close event. */
const closed = (page: Page): Promise<void> => page.locator("dialog").waitFor({ state: "detached" });

test("a session replaces the password after sign-in", options, async () => {
  const page = await start("", "guest", "wrong");
  await page.getByRole("alert").getByText("Login failed").waitFor();
  await signIn(page);
  await page.getByRole("heading", { name: "Queues" }).waitFor();
  const [cookie, ...others] = await context.cookies();
  assert.equal(others.length, 0);
  assert.ok(cookie?.httpOnly && cookie.sameSite === "Strict" && !cookie.value.includes("guest"));
  const stored = await page.evaluate(() =>
    JSON.stringify([{ ...localStorage }, { ...sessionStorage }, document.cookie]),
  );
  assert.ok(!stored.includes("guest"), stored);
  await page.reload();
  await page.getByRole("heading", { name: "Queues" }).waitFor();
  await page.getByRole("button", { name: "Sign out" }).click();
  await page.getByRole("button", { name: "Sign in" }).waitFor();
  assert.equal((await context.cookies()).length, 0);
});

test("delayed messages are shown, cancelled, counted by a purge, and need no attention", options, async () => {
  const page = await start("#/queues?name=postponed");
  await page.getByRole("button", { name: "New queue" }).click();
  await page.getByLabel("Name", { exact: true }).fill("postponed");
  await page.getByLabel("Message TTL").waitFor(); // The catalogue has arrived.
  await page.getByLabel("Add an argument").fill("delayed retry");
  await page.keyboard.press("Enter");
  await page.getByLabel("Delayed retry", { exact: true }).selectOption("all");
  await page.getByRole("button", { name: "Set “First retry pause”" }).click();
  await page.keyboard.type("1s");
  await page.getByRole("button", { name: "Create the queue" }).click();
  await closed(page);
  const properties = { headers: { "x-delay": 30 * 86_400_000 } };
  const message = { properties, routing_key: "postponed", payload: "m", payload_encoding: "string" };
  await api("POST", "exchanges/%2F/amq.default/publish", message);
  await page.reload();
  const row = page.getByRole("row", { name: /postponed/ });
  await row.getByText("next in 30 d").waitFor();
  assert.equal(await row.getByText("no consumer").count(), 0);
  await row.getByRole("link").click();
  await page.getByText("1 delayed message; the next is due in 30 d.").waitFor();
  await page.getByText("x-delayed-retry-min").waitFor();
  await api("POST", "exchanges/%2F/amq.default/publish", message);
  await page.getByRole("button", { name: "Look at delayed messages" }).click();
  await page.getByLabel("Select message 2").check();
  await page.getByRole("button", { name: "Cancel…" }).click();
  await page.getByText("1 selected message will be deleted permanently.").waitFor();
  await page.getByRole("button", { name: "Delete them" }).click();
  await page.getByText("Cancelled 1 message.").waitFor();
  await closed(page);
  await page.getByRole("button", { name: "Purge" }).click();
  await page.getByText("The queue “postponed” loses its 1 message.").waitFor();
  await page.getByRole("button", { name: "Remove 1 message" }).click();
  await closed(page);
  assert.equal(await count("postponed"), 0);
});

test("the queue list is searchable and shows troubled queues first", options, async () => {
  for (let i = 0; i < 60; i++) await declare(`many.${String(i).padStart(2, "0")}`);
  await declare("waiting");
  await publish("waiting", "m");
  const page = await start();
  const rows = page.getByRole("table", { name: "Queues" }).locator("tbody tr");
  await rows.first().getByText("no consumer").waitFor();
  await page.getByRole("button", { name: "Next" }).click();
  await page.getByText("Page 2 of").waitFor();
  const filter = page.getByRole("searchbox", { name: "Filter by name" });
  await filter.pressSequentially("MANY.5", { delay: 20 });
  await page.getByText("10 queues of").waitFor();
  assert.equal(await rows.count(), 10);
  await page.getByRole("button", { name: "Queue", exact: true }).click();
  await page.getByRole("button", { name: "Queue", exact: true }).click();
  await rows.first().getByText("many.59").waitFor();
  await page.getByRole("table").getByRole("link", { name: "many.57" }).click();
  await page.getByRole("heading", { name: "many.57" }).waitFor();
  await page.goBack();
  await rows.first().getByText("many.59").waitFor();
  assert.equal(await filter.inputValue(), "MANY.5");
});

test("viewing messages of any content leaves them unchanged", options, async () => {
  const markup = "<img src=x onerror=alert(1)>";
  await declare(markup);
  await publish(markup, '{"total": 12}', `text ${markup}`);
  const page = await start();
  await page.getByRole("searchbox", { name: "Filter by name" }).fill("<img");
  await page.getByRole("table").getByRole("link", { name: markup }).click();
  await page.getByRole("button", { name: "Look at messages" }).click();
  await page.getByRole("button", { name: /total/ }).click();
  await page.getByText('{ "total": 12 }').waitFor();
  await page.getByRole("button", { name: "Hex" }).click();
  await page.getByText("000000 7b 22 74 6f").waitFor();
  await page.getByText("a <b>header</b>").waitFor();
  await page.getByRole("searchbox", { name: "Text in messages" }).fill("TEXT");
  await page.keyboard.press("Enter");
  await page.getByText("1 message of 2 that were searched").waitFor();
  const got = await api<{ redelivered: boolean; payload: string }[]>(
    "POST",
    `queues/%2F/${encodeURIComponent(markup)}/get`,
    {
      count: 5,
      ackmode: "ack_requeue_false",
      encoding: "auto",
    },
  );
  assert.deepEqual(
    got.map((m) => [m.redelivered, m.payload]),
    [
      [false, '{"total": 12}'],
      [false, `text ${markup}`],
    ],
  );
});

test("a header is shown with its exact value and its type", options, async () => {
  await declare("typed");
  const page = await start("#/queues/%2F/typed");
  // The API can't publish these types, so the test supplies the list of messages.
  const headers = '{"price":1.50,"big":9007199254740993,"name":"caf\u{10fee9}"}';
  const types = '{"price":"decimal 1.50","big":"int64 9007199254740993"}';
  const message = `{"id":"1","state":"ready","age":null,"exchange":"","routing_key":"typed","payload":"a","payload_bytes":1,
    "payload_encoding":"string","properties":{"headers":${headers}},"property_types":{"headers":${types}}}`;
  await page.route(/\/typed\/messages\?/, (route) =>
    route.fulfill({ contentType: "application/json", body: `{"messages":[${message}],"looked_at":1,"next":null}` }),
  );
  await publish("typed", "a");
  await page.getByRole("button", { name: "Look at messages" }).click();
  await page.getByRole("button", { name: /^typed a/ }).click();
  for (const text of ["price 1.50 decimal", "big 9007199254740993 int64", "name caf\\xe9"]) {
    await page.getByText(text).waitFor();
  }
});

test("dead letters are moved to their original queues", options, async () => {
  await declare("dead");
  await declare("jobs", { "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead" });
  await publish("jobs", "one", "two", "three");
  await api("POST", "queues/%2F/jobs/get", { count: 3, ackmode: "reject_requeue_false", encoding: "auto" });
  const page = await start("#/queues/%2F/dead");
  await page.getByRole("button", { name: "Look at messages" }).click();
  await page.getByText("rejected in jobs").first().waitFor();
  await page.getByRole("checkbox", { name: "Select message 2" }).check();
  await page.getByRole("button", { name: "Retry or move…" }).click();
  const dialog = page.getByRole("dialog");
  await dialog.getByRole("button", { name: "Retry" }).click();
  await dialog.getByText("1 message moved. That was all.").waitFor();
  assert.deepEqual([await count("jobs"), await count("dead")], [1, 2]);
  await dialog.getByLabel("Messages to move").selectOption("all");
  await dialog.getByRole("button", { name: "Retry" }).click();
  await dialog.getByText("2 messages moved. That was all.").waitFor();
  assert.deepEqual([await count("jobs"), await count("dead")], [3, 0]);
});

/** holdMoves raises or ends a disk alarm, which holds up all moves. */
const holdMoves = (hold: boolean) => api("PUT", "broker/settings", { disk_free_limit: { bytes: hold ? 2 ** 52 : 1 } });

test("a move goes on without its tab, and another user can stop it", options, async (t) => {
  for (const name of ["slow", "slow.to"]) await declare(name);
  await publish("slow", "one", "two");
  await api("PUT", "users/colleague", { password: "colleague", tags: "management" });
  await api("PUT", "permissions/%2F/colleague", { configure: "^$", write: "^$", read: "^slow$" });
  await holdMoves(true);
  t.after(() => holdMoves(false));
  const moveAndLeave = async () => {
    const page = await start("#/queues/%2F/slow");
    await page.getByRole("button", { name: "Retry or move…" }).click();
    await page.getByLabel("Target").selectOption("queue");
    await page.getByLabel("Queue", { exact: true }).fill("slow.to");
    await page.getByRole("button", { name: "Move", exact: true }).click();
    await page.getByRole("dialog").getByText("Waiting: publishers have to wait").waitFor();
    return page;
  };
  const first = await moveAndLeave();
  await first.getByRole("dialog").getByRole("button", { name: "Stop" }).click();
  await first.getByText("Stopped: the remaining messages were not moved.").waitFor();
  await first.getByRole("button", { name: "Move", exact: true }).click();
  await first.getByText("The move goes on if you close this dialog or the tab.").waitFor();
  await context.close();

  let page = await start("#/queues/%2F/slow", "colleague", "colleague");
  await page.getByRole("button", { name: "Stop the move from slow" }).click();
  await page.getByText("Stopped by colleague.").waitFor();
  await context.close();

  await moveAndLeave();
  await context.close();
  await holdMoves(false);
  page = await start("#/links");
  const ended = page.getByRole("table", { name: "Moves that have ended" }).getByRole("row");
  await ended.filter({ hasText: "slow.to" }).getByText("2 messages moved.").waitFor();
  assert.deepEqual([await count("slow"), await count("slow.to")], [0, 2]);
});

test("the dialog says which full queue has stopped a move", options, async () => {
  await declare("crowd");
  await api("PUT", "queues/%2F/crowd.to", { durable: true, arguments: { "x-max-length": 1 } });
  await publish("crowd", "one", "two", "three");
  const page = await start("#/queues/%2F/crowd");
  await page.getByRole("button", { name: "Retry or move…" }).click();
  await page.getByLabel("Target").selectOption("queue");
  await page.getByLabel("Queue", { exact: true }).fill("crowd.to");
  await page.getByRole("button", { name: "Move", exact: true }).click();
  const result = "2 messages did not fit and stayed. The queue crowd.to has no room (max-length 1). Consume";
  await page.getByRole("dialog").getByText(`1 message moved to crowd.to. ${result}`).waitFor();
  assert.deepEqual([await count("crowd"), await count("crowd.to")], [2, 1]);
});

/** shovel puts a shovel between two queues of the broker under test. */
async function shovel(name: string, more: Record<string, unknown> = {}, as?: string): Promise<void> {
  const value = { "src-uri": "amqp://", "src-queue": "link.from", "dest-uri": "amqp://", "dest-queue": "link.to" };
  await api("PUT", `parameters/shovel/%2F/${encodeURIComponent(name)}`, { value: { ...value, ...more } }, as);
}

test("links that are down say why, and can be started, restarted and deleted", options, async () => {
  const markup = "<img src=x onerror=alert(2)>";
  await api("PUT", "users/leaver", { password: "leaver", tags: "policymaker" });
  await api("PUT", "permissions/%2F/leaver", { configure: ".*", write: ".*", read: ".*" });
  await shovel("orphan", {}, "leaver:leaver");
  await api("DELETE", "users/leaver");
  await shovel(markup, { "src-queue": "<b>absent</b>", "src-predeclared": true });
  const page = await start();
  const attention = page.getByRole("region", { name: "Needs attention" });
  await attention.getByText("the link has no owner").waitFor();
  await attention.getByRole("link", { name: /are down/ }).click();
  const row = (name: string) => page.getByRole("table", { name: "Links" }).getByRole("row").filter({ hasText: name });
  await row(markup).locator(".failure").getByText("<b>absent</b>").waitFor();
  await page.getByRole("checkbox", { name: "Needs attention" }).click();
  await page.getByRole("button", { name: "Start orphan", exact: true }).click();
  await row("orphan").getByText("running", { exact: true }).waitFor();
  await row("orphan").getByText("from queue link.from").waitFor();
  await row("orphan").getByText(" once").waitFor();
  const since = async () =>
    (await api<{ name: string; since: string }[]>("GET", "links")).find((l) => l.name === "orphan")?.since;
  const before = await since();
  await page.getByRole("button", { name: "Restart orphan" }).click();
  await page.getByText("“orphan” restarts.").waitFor();
  assert.notEqual(await since(), before);
  for (const name of [markup, "orphan"]) {
    await page.getByRole("button", { name: `Delete ${name}` }).click();
    await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
    await closed(page);
  }
  await page.getByText("No links to show.").waitFor();
});

test("a form creates and changes links, and keeps their secrets and other keys", options, async () => {
  await api("PUT", "users/linker", { password: "hunter2", tags: "policymaker" });
  await api("PUT", "permissions/%2F/linker", { configure: ".*", write: ".*", read: ".*" });
  await declare("form.from");
  const page = await start("#/links", "linker", "hunter2");
  const click = (name: string) => page.getByRole("button", { name, exact: true }).click();
  const field = (label: string) => page.getByLabel(label, { exact: true });
  const stored = async (path: string) => (await api<{ value: unknown }>("GET", `parameters/${path}`)).value;
  await click("New shovel");
  await field("Name").fill("formed");
  await click("Create the shovel");
  await page.getByRole("dialog").getByRole("alert").getByText("Must specify").waitFor();
  await field("Source queue").fill("form.from");
  await field("Or destination exchange").fill("form.absent");
  await click("Create the shovel");
  await closed(page);
  await page.goto(`${url}/#/queues/%2F/form.from`);
  const attention = page.getByRole("region", { name: "Needs attention" });
  await attention.getByText("no exchange 'form.absent'").waitFor({ timeout: 30_000 });
  await attention.getByRole("link", { name: "formed" }).click();
  await click("Change formed");
  await field("Prefetch").fill("7");
  await click("Change the shovel");
  await closed(page);
  const ends = { "src-uri": "amqp:///%2F", "dest-uri": "amqp:///%2F", "dest-exchange": "form.absent" };
  assert.deepEqual(await stored("shovel/%2F/formed"), { ...ends, "src-queue": "form.from", "src-prefetch-count": 7 });
  const older = { ...ends, "src-queue": "form.from", "prefetch-count": 8 };
  await api("PUT", "parameters/shovel/%2F/formed", { value: older }, "linker:hunter2");
  await page.reload();
  await click("Change formed");
  assert.equal(await field("Prefetch").inputValue(), "8");
  await field("Prefetch").fill("9");
  await click("Change the shovel");
  await closed(page);
  assert.deepEqual(await stored("shovel/%2F/formed"), { ...ends, "src-queue": "form.from", "src-prefetch-count": 9 });
  for (const limit of [5, "queue-length"]) {
    await api(
      "PUT",
      "parameters/shovel/%2F/formed",
      { value: { ...ends, "src-queue": "form.from" } },
      "linker:hunter2",
    );
    await page.reload();
    await click("Change formed");
    await field("Ack mode").fill("on-publish");
    await field("Delete after").fill(String(limit));
    const sent = page.waitForRequest((request) => request.method() === "PUT");
    await click("Change the shovel");
    await closed(page);
    // The shovel may already have deleted itself, so the request tells what was stored.
    const value = { ...ends, "src-queue": "form.from", "ack-mode": "on-publish", "src-delete-after": limit };
    assert.deepEqual((await sent).postDataJSON(), { value });
  }
  await api("PUT", "parameters/shovel/%2F/formed", { value: older }, "linker:hunter2");
  await api("DELETE", "parameters/shovel/%2F/formed");

  const value = { uri: "amqp://u:secret@unused.invalid", "queue-type": "quorum" }; // No policy uses the upstream.
  await api("PUT", "parameters/federation-upstream/%2F/east", { value }, "linker:hunter2");
  for (const [user, password, hops] of [["linker", "hunter2", 2] as const, ["guest", "guest", 3] as const]) {
    await click("Sign out");
    await signIn(page, user, password);
    await page.evaluate(() => location.assign("#/links"));
    await click("Change upstream east");
    assert.equal(await field("URI").inputValue(), "amqp://***@unused.invalid");
    assert.ok(!(await page.content()).includes("secret"));
    await field("Maximum hops").fill(String(hops));
    await click("Change the upstream");
    await closed(page);
    assert.deepEqual(await stored("federation-upstream/%2F/east"), { ...value, "max-hops": hops });
  }
  await api("DELETE", "parameters/federation-upstream/%2F/east");
  await api("DELETE", "queues/%2F/form.from");
  await api("DELETE", "users/linker");
});

test("purging and deleting several queues warns of lost messages", options, async () => {
  for (const name of ["old.1", "old.2"]) {
    await declare(name);
    await publish(name, "a", "b");
  }
  const page = await start("#/queues?name=old.");
  await page.getByText("2 queues of").waitFor();
  await page.getByRole("checkbox", { name: "Select all on this page" }).check();
  await page.getByRole("button", { name: "Purge", exact: true }).click();
  await page.getByRole("dialog").getByText("In all, this removes 4 messages.").waitFor();
  await page.keyboard.press("Escape");
  await closed(page);
  assert.equal(await count("old.1"), 2);
  await page.getByRole("button", { name: "Delete" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Delete 2 queues" }).click();
  await page.getByText("No queue has such a name.").waitFor();
  await assert.rejects(count("old.1"), /404/);
});

test("forbidden actions are hidden", options, async () => {
  await declare("orders");
  await declare("secret");
  await publish("secret", "m");
  await api("PUT", "users/reader", { password: "reader", tags: "management" });
  await api("PUT", "permissions/%2F/reader", { configure: "^$", write: "^$", read: "^orders" });
  const page = await start("#/queues/%2F/orders", "reader", "reader");
  await page.getByRole("button", { name: "Purge" }).waitFor();
  for (const name of ["Publish", "Delete"]) assert.equal(await page.getByRole("button", { name }).count(), 0, name);
  assert.equal(await page.getByRole("link", { name: "Cluster" }).count(), 0);
  await page.goto(`${url}/#/queues/%2F/secret`);
  await page.getByText("You may not read from this queue.").waitFor();
  await page.goto(`${url}/#/queues`);
  await page.getByRole("table", { name: "Queues" }).waitFor();
  assert.equal(await page.getByRole("button", { name: "New queue" }).count(), 0);
});

test("form input survives the end of a session", options, async () => {
  await api("PUT", "users/typist", { password: "before", tags: "administrator" });
  await api("PUT", "permissions/%2F/typist", { configure: ".*", write: ".*", read: ".*" });
  const page = await start("", "typist", "before");
  await page.getByRole("button", { name: "New queue" }).click();
  await page.getByLabel("Name", { exact: true }).fill("half-typed");
  await api("PUT", "users/typist", { password: "after", tags: "administrator" });
  await page.getByText("Your session has ended.").waitFor();
  await signIn(page, "typist", "after");
  await page.getByRole("dialog", { name: "Sign in again" }).waitFor({ state: "detached" });
  assert.equal(await page.getByLabel("Name", { exact: true }).inputValue(), "half-typed");
  await page.getByRole("button", { name: "Create the queue" }).click();
  await page.getByRole("link", { name: "half-typed" }).waitFor();
});

test("creating an existing object does not overwrite it", options, async () => {
  await api("PUT", "users/dev", { password: "old", tags: "management" });
  const page = await start("#/users");
  await page.getByRole("button", { name: "New user" }).click();
  await page.getByLabel("Name", { exact: true }).fill("dev");
  await page.getByLabel("Password").fill("new");
  await page.getByRole("button", { name: "Create the user" }).click();
  await page.getByText("There is a user “dev” already.").waitFor();
  const { tags } = await api<{ tags: string[] }>("GET", "users/dev");
  assert.deepEqual(tags, ["management"]);
});

test("the routing preview shows a message's destinations", options, async () => {
  await api("PUT", "exchanges/%2F/events", { type: "topic", durable: true });
  await declare("mails");
  await api("POST", "bindings/%2F/e/events/q/mails", { routing_key: "mail.#" });
  const page = await start("#/exchanges/%2F/events");
  await page.getByRole("list", { name: "Destinations" }).getByText("mail.#").waitFor();
  await page.getByLabel("Routing key").fill("mail.out");
  await page.getByRole("button", { name: "Find out" }).click();
  await page.getByText("To 1 queue: mails").waitFor();
  await page.getByLabel("Routing key").fill("fax");
  await page.keyboard.press("Enter");
  await page.getByText("Nowhere: no binding matches “fax”").waitFor();
});

test("everything can be done by keyboard", options, async () => {
  await declare("by keyboard");
  const page = await start("#/queues?name=by%20keyboard");
  await page.getByRole("link", { name: "by keyboard" }).focus();
  await page.keyboard.press("Enter");
  const purge = page.getByRole("button", { name: "Purge" });
  await purge.focus();
  await page.keyboard.press("Enter");
  await page.getByRole("dialog").waitFor();
  await page.keyboard.press("Escape");
  await closed(page);
  await page.getByRole("button", { name: "Publish" }).press("Enter");
  await page.keyboard.type("order 1"); // The first field has the focus.
  await page.keyboard.press("Escape");
  await page.getByText("Press Escape again to discard your input.").waitFor();
  assert.equal(await page.getByLabel("Body").inputValue(), "order 1");
  await page.keyboard.press("Escape");
  await closed(page);
  await purge.press("Enter");
  await page.getByRole("dialog").waitFor();
  await page.keyboard.press("Escape");
  await closed(page);
  assert.ok(await purge.evaluate((e) => e === document.activeElement), "the focus is lost");
});

const views = [
  "queues",
  "queues/%2F/shown",
  "connections",
  "channels",
  "consumers",
  "exchanges",
  "exchanges/%2F/amq.topic",
  "links",
  "cluster",
  "users",
  "vhosts",
  "policies",
  "definitions",
];

test("the views support screen readers and fit a phone", options, async () => {
  await declare("shown", { "x-max-length": 5 });
  await publish("shown", "m");
  await shovel("shown");
  await shovel("shown.down", { "src-queue": "absent".repeat(20), "src-predeclared": true });
  await api("POST", "bindings/%2F/e/amq.topic/q/shown", { routing_key: "#" });
  for (const colorScheme of ["light", "dark"] as const) {
    const page = await start("", "guest", "guest", { colorScheme });
    for (const view of views) {
      await page.goto(`${url}/#/${view}`);
      await page.getByRole("heading", { level: 1 }).waitFor();
      await page.waitForLoadState("networkidle");
      await page.setViewportSize({ width: 1280, height: 800 });
      // Inject axe through the debugging connection, because the page's security policy blocks other scripts.
      const { violations } = (await page.evaluate(
        `${axe.source}; axe.run(document, { runOnly: ["wcag2a", "wcag2aa", "best-practice"] })`,
      )) as axe.AxeResults;
      const found = violations.flatMap((v) => v.nodes.map((n) => `${v.id}: ${n.html.slice(0, 150)}`));
      assert.deepEqual(found, [], `${view}, ${colorScheme}`);
      await page.setViewportSize({ width: 360, height: 700 });
      const wide = await page.evaluate(() => document.documentElement.scrollWidth);
      assert.ok(wide <= 360, `${view} is ${wide} pixels wide`);
    }
    if (colorScheme === "light") await context.close();
  }
});
