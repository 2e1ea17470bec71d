// The forms that can remove messages or widen a right, on three brokers.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Page } from "playwright-core";
import type { Browsed, Queue, Table } from "../src/types";
import { api, open, program, signIn, until } from "./browser";
import { binary, cluster } from "./cluster";

const options = program && binary ? {} : { skip: "this needs Chromium, and the mirrormq program in MIRRORMQ" };

let page: Page;
let origin = "";

const ask = <T>(method: string, path: string, body?: unknown) => api<T>(method, path, body, undefined, origin);
const queueOf = (name: string) => ask<Queue>("GET", `queues/%2F/${name}`);
const button = (name: string) => page.getByRole("button", { name, exact: true });
const field = (label: string) => page.getByLabel(label, { exact: true });
const dialog = () => page.getByRole("dialog").last();
const press = (name: string) => dialog().getByRole("button", { name, exact: true }).click();
const says = (text: string | RegExp) => page.getByText(text).waitFor();
const closed = () => page.waitForFunction(() => !document.querySelector("dialog"));

async function go(address: string): Promise<void> {
  await page.goto(`${origin}/#/none`); // The previous view must not pass for the next one.
  await says("There is no such page.");
  await page.goto(`${origin}/#/${address}`);
}

const holds = (name: string, n: number, vhost = "%2F") =>
  until(`${name} holds ${n}`, async () => (await ask<Queue>("GET", `queues/${vhost}/${name}`)).messages === n);

/** fill declares a queue, and publishes until it holds n messages. */
async function fill(name: string, n: number, args: Table = {}, vhost = "%2F", payload = "m"): Promise<void> {
  await ask("PUT", `queues/${vhost}/${name}`, { durable: true, arguments: args });
  const message = { properties: {}, routing_key: name, payload, payload_encoding: "string" };
  for (let i = 0; i < n; i++) await ask("POST", `exchanges/${vhost}/amq.default/publish`, message);
  await holds(name, n, vhost);
}

async function newPolicy(pattern: string, setting: string, value: string): Promise<void> {
  await go("policies");
  await button("New policy").click();
  await field("Name pattern").fill(pattern);
  await field("Message TTL").waitFor(); // The catalogue has arrived.
  await field("Add a setting").fill(setting);
  await page.keyboard.press("Enter");
  await field(setting).fill(value);
}

async function importFile(name: string, content: object, vhost = ""): Promise<void> {
  await go("definitions");
  await page.getByLabel("Virtual host").selectOption(vhost);
  const buffer = Buffer.from(JSON.stringify(content));
  await page.getByLabel("File with definitions").setInputFiles({ name, mimeType: "application/json", buffer });
  await button("Import").click();
}

async function deleteAPolicy(): Promise<void> {
  for (const [kind, name] of [
    ["policies", "plain"],
    ["operator-policies", "capped"],
  ] as const) {
    const policy = (priority: number, limit: number) => ({
      pattern: `^${name}$`,
      "apply-to": "queues",
      priority,
      definition: { "max-length": limit },
    });
    await ask("PUT", `${kind}/%2F/${name}.high`, policy(2, 100));
    await ask("PUT", `${kind}/%2F/${name}.low`, policy(1, 2));
    await fill(name, 6);
    await go("policies");
    await button(`Delete ${name}.high`).click();
    await says(`The length limit deletes 4 of the 6 messages of queue “${name}”.`);
    assert.equal((await queueOf(name)).messages, 6);
    await press("Delete");
    await closed();
    await holds(name, 2);
  }
}

async function limitAStream(): Promise<void> {
  await fill("log", 12, { "x-queue-type": "stream", "x-stream-max-segment-size-bytes": 2000 }, "%2F", "m".repeat(1000));
  await newPolicy("^log$", "Maximum size", "3 kB");
  await press("Create the policy");
  const warning = await page.getByText(/^The retention deletes \d+ of the 12 messages of queue “log”/).innerText();
  const lost = Number(/\d+/.exec(warning));
  assert.ok(lost > 0, warning);
  await press("Go on");
  await closed();
  await holds("log", 12 - lost);
}

async function expireQueues(): Promise<void> {
  await fill("idle.a", 2);
  await fill("idle.b", 3);
  await newPolicy("^idle", "Queue expiry", "1h");
  await press("Create the policy");
  await says("In all, this removes 5 messages.");
  await says("The queue “idle.b” has no consumer, and expires with its 3 messages after 1 h unused.");
  await page.keyboard.press("Escape");
  await says("Nothing was changed.");
  await assert.rejects(ask("GET", "policies/%2F/idle"), /404/);
  await press("Cancel");
}

async function setATTL(): Promise<void> {
  await fill("spared", 2);
  await newPolicy("^spared$", "Message TTL", "1ms");
  await says("Messages that already wait keep their former TTL.");
  await press("Create the policy");
  await closed();
  await until("the policy applies", async () => (await queueOf("spared")).policy === "spared");
  assert.equal((await queueOf("spared")).messages, 2);
}

async function previewDeduplication(): Promise<void> {
  await fill("twin.queue", 0);
  await fill("twin.stream", 0, { "x-queue-type": "stream" });
  await newPolicy("^twin", "Remembered keys", "5");
  await says(/^It matches 1 classic or quorum queue: twin.queue$/);
  await press("Cancel");
}

async function ageAStream(): Promise<void> {
  await fill("aged", 0, { "x-queue-type": "stream" });
  await newPolicy("^aged$", "Maximum age", "7d");
  await press("Create the policy");
  await closed();
  assert.deepEqual((await ask<{ definition: Table }>("GET", "policies/%2F/aged")).definition, { "max-age": "7D" });
}

async function importAnOlderFile(): Promise<void> {
  await fill("imported", 6);
  await ask("PUT", "users/rotated", { password: "new", tags: "management" });
  await importFile("old.json", {
    users: [{ name: "rotated", password: "old", tags: "management" }],
    policies: [{ vhost: "/", name: "older", pattern: "^imported$", definition: { "max-length": 1 } }],
  });
  await says("The length limit deletes 5 of the 6 messages of queue “imported”.");
  await says("The password of “rotated” is replaced.");
  await press("Cancel");
  await says("Nothing was changed.");
  await api("GET", "whoami", undefined, "rotated:new", origin);
  assert.equal((await queueOf("imported")).messages, 6);
  await button("Import").click();
  await press("Go on");
  await says("All of old.json is there: 2 objects created or changed, 0 unchanged.");
  await holds("imported", 1);
}

async function importIntoOneVhost(): Promise<void> {
  await ask("PUT", "vhosts/east", {});
  const queues = ["east", "west"].map((vhost) => ({ vhost, name: `of.${vhost}`, durable: true }));
  await importFile("all.json", { vhosts: [{ name: "east" }, { name: "west" }], queues }, "east");
  await says("Only a part of all.json is there: 1 object created");
  await says("Skipped the objects of virtual host “west”.");
  assert.deepEqual(await ask("GET", "queues/east?columns=name"), [{ name: "of.east" }]);
}

async function importWithMistakes(): Promise<void> {
  await ask("PUT", "exchanges/%2F/typed", { type: "topic", durable: true });
  await importFile("typos.json", {
    queues: [{ vhost: "/", name: "spelt", durable: true }],
    exchanges: [{ vhost: "/", name: "typed", type: "fanout", durable: true }],
    bindings: [{ vhost: "/", source: "typed", destination: "splet", destination_type: "queue", routing_key: "" }],
  });
  await says("Only a part of typos.json is there: 1 object created");
  await says(/^Skipped .*splet.*there is no such queue/);
  await says(/^Skipped .*typed.*the existing object is kept/);
  await importFile("package.json", { name: "shop", dependencies: {} });
  await says("Nothing was imported: package.json holds no definitions.");
}

async function openMove(to: string): Promise<void> {
  await button("Retry or move…").click();
  await page.getByLabel("Target").selectOption("queue");
  await field("Queue").fill(to);
}

async function moveToAFullQueue(): Promise<void> {
  await fill("many", 6);
  await fill("small", 0, { "x-max-length": 2 });
  await go("queues/%2F/many?look=true");
  await field("Select message 1").check();
  await openMove("small");
  await page.getByLabel("Messages to move").selectOption("all");
  await press("Move");
  const result = dialog().getByText("2 messages moved to small. 4 messages did not fit and stayed.");
  await result.waitFor();
  await holds("many", 4);
  await holds("small", 2);
  await dialog().getByText("Close").click();
}

async function keepAMovesResult(): Promise<void> {
  await fill("three", 3);
  await fill("roomy", 0);
  await go("queues/%2F/three?look=true");
  for (const place of [1, 2]) await field(`Select message ${place}`).check();
  await ask("POST", "queues/%2F/three/get", { count: 1, ackmode: "ack_requeue_false", encoding: "auto" });
  await openMove("roomy");
  await press("Move");
  const result = dialog().getByText("1 of 2 messages moved to roomy. The rest is with consumers, or has left");
  await result.waitFor();
  await page.getByLabel("Messages to move").selectOption("all");
  await result.waitFor();
  await dialog().getByText("Close").click();
}

async function moveAnOutdatedSelection(): Promise<void> {
  await fill("reborn", 1);
  await fill("elsewhere", 0);
  await go("queues/%2F/reborn?look=true");
  await field("Select message 1").check();
  await openMove("elsewhere");
  await page.route("**/api/queues/%2F/reborn?*", () => {}); // The view must not notice the deletion.
  await ask("DELETE", "queues/%2F/reborn");
  await fill("reborn", 1, {}, "%2F", "another");
  await press("Move");
  await dialog().getByRole("alert").filter({ hasText: /again/ }).waitFor();
  const { messages } = await ask<Browsed>("GET", "queues/%2F/reborn/messages");
  assert.equal(messages[0]?.payload, "another");
  await press("Cancel");
  await page.unrouteAll();
}

async function moveToADeduplicatingQueue(): Promise<void> {
  await fill("doubles", 1);
  await fill("unique", 0, { "x-message-deduplication": true });
  await go("queues/%2F/doubles");
  await openMove("unique");
  await press("Move");
  await says("Deduplication may delete messages of queue “unique”.");
  await press("Go on");
  await dialog().getByText("1 message moved to unique.").waitFor();
  await dialog().getByText("Close").click();
}

async function changeTopicPermissions(): Promise<void> {
  await ask("PUT", "users/sensor", { password: "sensor", tags: "" });
  const path = "topic-permissions/%2F/sensor";
  for (const exchange of ["amq.topic", "other"]) await ask("PUT", path, { exchange, write: "^own", read: "^own" });
  const stored = async () => (await ask<Table[]>("GET", path)).map((p) => `${p.exchange} ${p.write}`);
  await go("users/sensor");
  await button("New topic permission").click();
  await press("Set the permissions");
  await says("There is a topic permission of “sensor” for “amq.topic” already.");
  await press("Cancel");
  await button("Change sensor for other").click();
  await field("Write: publish").fill(".*");
  await press("Set the permissions");
  await says("User “sensor” at exchange “other” gets read “^own”, write “.*”, instead of read “^own”, write “^own”.");
  await press("Go on");
  await closed();
  assert.deepEqual(await stored(), ["amq.topic ^own", "other .*"]);
  await button("Delete sensor for other").click();
  await says("User “sensor” at exchange “other” may use any routing key");
  await press("Delete");
  await closed();
  assert.deepEqual(await stored(), ["amq.topic ^own"]);
}

async function changeAPermission(): Promise<void> {
  await ask("PUT", "users/clerk", { password: "clerk", tags: "" });
  await ask("PUT", "permissions/%2F/clerk", { configure: ".*", write: "^own", read: "^own" });
  await go("users/clerk");
  await button("Change clerk in /").click();
  await page.getByLabel("Configure:").fill("");
  await press("Set the permissions"); // A narrower right needs no question.
  await closed();
  await page.getByRole("cell", { name: "nothing" }).waitFor();
  await button("Change clerk in /").click();
  await page.getByLabel("Read:").fill(".*");
  await press("Set the permissions");
  await says("User “clerk” gets configure “”, read “.*”");
  await press("Go on");
  await closed();
  assert.deepEqual(await ask("GET", "permissions/%2F/clerk?columns=read"), { read: ".*" });
}

async function unbindTheLastQueue(): Promise<void> {
  await fill("last", 0);
  await ask("PUT", "exchanges/%2F/brief", { type: "fanout", auto_delete: true });
  await ask("POST", "bindings/%2F/e/brief/q/last", {});
  await go("queues/%2F/last");
  await page.getByLabel("Unbind from brief").click();
  await says("The auto-delete exchange “brief” loses its last binding, and is deleted.");
  await press("Unbind");
  await closed();
  await assert.rejects(ask("GET", "exchanges/%2F/brief"), /404/);
}

async function deleteAnExchange(): Promise<void> {
  await ask("PUT", "exchanges/%2F/front", { type: "fanout", auto_delete: true });
  await ask("PUT", "exchanges/%2F/back", { type: "fanout" });
  await ask("POST", "bindings/%2F/e/front/e/back", {});
  await go("exchanges/%2F/back");
  await button("Delete").click();
  await says(/^The auto-delete exchange “front”/);
  assert.equal(await dialog().getByRole("listitem").count(), 1);
  await press("Cancel");
}

async function deleteAVhost(): Promise<void> {
  await ask("PUT", "vhosts/doomed", {});
  await go("vhosts");
  await button("Delete doomed").waitFor();
  await fill("early", 5, {}, "doomed");
  await button("Delete doomed").click();
  await says("The queue “early” in “doomed” is deleted with its 5 messages.");
  await fill("late", 4, {}, "doomed");
  await press("Delete");
  await says("Nothing was done, because the consequences have changed.");
  await says("In all, this removes 9 messages.");
  await holds("late", 4, "doomed");
  await press("Delete");
  await closed();
  await assert.rejects(ask("GET", "vhosts/doomed"), /404/);
}

async function purgeWithoutADryRun(): Promise<void> {
  await fill("uncounted", 2);
  await page.route("**/api/dry-run/**", (route) => route.fulfill({ status: 503, json: { reason: "too busy" } }));
  await go("queues/%2F/uncounted");
  await button("Purge").click();
  await says("The broker can't tell what this would remove: too busy");
  await page.unrouteAll();
  await press("Remove ? messages");
  await press("Remove 2 messages");
  await closed();
  await holds("uncounted", 0);
}

async function overrideSettings(): Promise<void> {
  await ask("PUT", "policies/%2F/lasting", { pattern: "^tuned$", definition: { "message-ttl": 3_600_000 } });
  await fill("tuned", 5, { "x-max-length": 5 });
  const inForce = (text: string) => page.getByRole("region", { name: "Settings in force" }).getByText(text).waitFor();
  const override = async (length: string) => {
    await button("Override…").click();
    await field("Maximum length").fill(length);
  };
  await go("queues/%2F/tuned");
  await inForce("5 from its arguments");
  await inForce("1 h from the policy lasting");
  await override("50");
  await field("Turn off “Message TTL”").check();
  await ask("PATCH", "queues/%2F/tuned/overrides", { overflow: "drop-head" }); // A colleague's change stays.
  await press("Save the overrides");
  await inForce("50 from an override");
  await inForce("off from an override");
  await says("5 x-max-length overruled by an override");
  assert.deepEqual((await queueOf("tuned")).overrides, {
    "max-length": 50,
    "message-ttl": false,
    overflow: "drop-head",
  });
  await override("2");
  await press("Save the overrides");
  await says("The length limit deletes 3 of the 5 messages of queue “tuned”.");
  await press("Go on");
  await inForce("2 from an override");
  await holds("tuned", 2);
  await override("");
  await field("Turn off “Message TTL”").uncheck();
  await press("Remove Overflow");
  await press("Save the overrides");
  await inForce("5 from its arguments");
  assert.equal((await queueOf("tuned")).overrides, undefined);
}

async function pauseAQueue(): Promise<void> {
  await fill("resting", 1);
  const get = () =>
    ask<[]>("POST", "queues/%2F/resting/get", { count: 1, ackmode: "ack_requeue_false", encoding: "auto" });
  await go("queues/%2F/resting");
  await button("Pause").click();
  await press("Pause the queue");
  await says("An operator has paused its deliveries.");
  assert.equal((await get()).length, 0);
  await button("Resume").click();
  await press("Resume the queue");
  await button("Pause").waitFor();
  assert.equal((await get()).length, 1);
}

async function seeAnAlternateExchange(): Promise<void> {
  await ask("PUT", "exchanges/%2F/declared", { type: "topic", arguments: { "alternate-exchange": "amq.fanout" } });
  await ask("PUT", "exchanges/%2F/ruled", { type: "topic" });
  await ask("PUT", "policies/%2F/rest", { pattern: "^ruled$", definition: { "alternate-exchange": "absent" } });
  await go("exchanges/%2F/declared");
  await says("Messages that match no binding go to the alternate exchange amq.fanout.");
  await says("Nothing is bound to this exchange.");
  assert.equal(await page.getByText("go nowhere").count(), 0);
  await go("exchanges/%2F/ruled");
  await says("alternate exchange absent. It does not exist, so they are dropped or returned.");
}

async function cancelDelayedMessages(): Promise<void> {
  await fill("late", 0);
  const properties = { headers: { "x-delay": 3_600_000 } };
  const message = { properties, routing_key: "late", payload: "m", payload_encoding: "string" };
  const delay = async (n: number) => {
    await ask("POST", "exchanges/%2F/amq.default/publish", message);
    await holds("late", n);
  };
  await delay(1);
  const old = await queueOf("late");
  const polled = /api\/queues\/%2F\/late\?/;
  await page.route(polled, (route) => route.fulfill({ json: old })); // No poll may tell of the second message.
  await go("queues/%2F/late");
  await button("Cancel…").click();
  await says("This queue's 1 delayed message will be deleted permanently.");
  await delay(2);
  await press("Delete them");
  await says("Nothing was deleted, because more messages are delayed now.");
  await page.unroute(polled);
  await says("This queue's 2 delayed messages will be deleted permanently.");
  await press("Delete them");
  await says("Cancelled 2 messages.");
}

async function deleteAUser(): Promise<void> {
  await ask("PUT", "users/leaver", { password: "secret", tags: "" });
  await go("users");
  await button("Delete leaver").click();
  await says("That deletes their exclusive queues");
  await press("Cancel");
}

test("nothing is discarded by surprise", options, async (t) => {
  const brokers = await cluster(t);
  origin = brokers[0]?.origin ?? "";
  await until("the cluster takes overrides", async () => {
    await ask("PUT", "queues/%2F/probe", { durable: true });
    await ask("DELETE", "queues/%2F/probe/pause");
    return true;
  });
  const browser = await open();
  t.after(() => browser.close());
  page = await browser.newPage({ viewport: { width: 1280, height: 800 } });
  const errors: string[] = [];
  page.on("pageerror", (e) => errors.push(e.message));
  await page.goto(origin);
  await signIn(page);
  await says("Sign out");
  const tasks = {
    "deleting a policy tells what the next one removes": deleteAPolicy,
    "a stream's size limit tells what retention removes": limitAStream,
    "a queue expiry names its queues, and Escape declines it": expireQueues,
    "a TTL says that it spares waiting messages, and asks nothing": setATTL,
    "the preview of deduplication lists no stream": previewDeduplication,
    "a stream's maximum age takes 7d": ageAStream,
    "an import asks before it removes messages or replaces a password": importAnOlderFile,
    "an import into one virtual host skips the others": importIntoOneVhost,
    "an import lists what it has skipped": importWithMistakes,
    "a move leaves the messages that don't fit": moveToAFullQueue,
    "a move's result doesn't follow the form": keepAMovesResult,
    "a selection doesn't outlive its queue": moveAnOutdatedSelection,
    "a move asks if its target drops duplicates": moveToADeduplicatingQueue,
    "a topic permission is not replaced, and is deleted alone": changeTopicPermissions,
    "a permission asks only if it may allow more": changeAPermission,
    "unbinding names the auto-delete exchange that goes": unbindTheLastQueue,
    "deleting an exchange names the auto-delete exchange that goes": deleteAnExchange,
    "deleting a virtual host counts its messages, and asks again if there are more": deleteAVhost,
    "a failed dry run is not taken for a harmless one": purgeWithoutADryRun,
    "a queue's overrides are set, shown and removed": overrideSettings,
    "cancelling delayed messages counts them, and asks again if there are more": cancelDelayedMessages,
    "deleting a user tells of the queues that end": deleteAUser,
    "a queue is paused and resumed": pauseAQueue,
    "an exchange names its alternate exchange": seeAnAlternateExchange,
  };
  for (const [name, task] of Object.entries(tasks)) await t.test(name, task);
  assert.deepEqual(errors, [], "errors on the page");
});
