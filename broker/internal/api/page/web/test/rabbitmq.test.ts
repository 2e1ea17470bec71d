// The tasks and the addresses that users know from RabbitMQ's page, on three brokers. All names are hostile.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { test } from "node:test";
import axe from "axe-core";
import type { Page } from "playwright-core";
import type { Binding, Browsed, Cluster, Queue } from "../src/types";
import { api, program, signIn, until } from "./browser";
import { binary } from "./cluster";
import { hostile, inPath, names, queuePath, type Scene, startScene, vhost } from "./scene";

const options = program && binary ? {} : { skip: "this needs Chromium, and the mirrormq program in MIRRORMQ" };

async function bindAndUnbind({ page, ask, go }: Scene): Promise<void> {
  const bound = async () =>
    (await ask<Binding[]>("GET", `${queuePath}/bindings`))
      .filter((b) => b.source)
      .map((b) => [b.source, b.routing_key, b.arguments]);
  const dialog = page.getByRole("dialog");
  const key = hostile("key~");
  await go(queuePath);
  await page.getByRole("button", { name: "New binding" }).click();
  await dialog.getByLabel("From exchange").fill("typo");
  await dialog.getByRole("button", { name: "Bind" }).click();
  await dialog.getByText("There is no exchange “typo”.").waitFor();
  await dialog.getByLabel("From exchange").fill(names.topic);
  await dialog.getByLabel("Routing key").fill(key);
  await dialog.getByRole("button", { name: "Bind" }).click();
  await page.getByRole("region", { name: "Bindings" }).getByText(key).waitFor();
  assert.deepEqual(await bound(), [[names.topic, key, {}]]);

  await page.getByRole("button", { name: "New binding" }).click();
  await dialog.getByLabel("From exchange").fill(names.headers);
  await dialog.getByLabel("Add a header").fill("format");
  await page.keyboard.press("Enter");
  await page.keyboard.type("pdf");
  await dialog.getByRole("button", { name: "Bind" }).click();
  await page.getByText("format=pdf").waitFor();
  await page.getByLabel(`Unbind from ${names.topic}`).click();
  await dialog.getByRole("button", { name: "Unbind" }).click();
  await page.getByText(key).first().waitFor({ state: "detached" });
  assert.deepEqual(await bound(), [[names.headers, "", { format: "pdf" }]]);
}

async function deleteOneMessage({ page, ask, go }: Scene): Promise<void> {
  for (const payload of ["first", hostile("body"), "last"]) {
    const message = { properties: {}, routing_key: names.queue, payload, payload_encoding: "string" };
    await ask("POST", `exchanges/${vhost}/amq.default/publish`, message);
  }
  await go(`${queuePath}?look=true`);
  await page.getByLabel("Select message 2").check();
  await page.getByRole("button", { name: "Delete selected…" }).click();
  await page.getByRole("dialog", { name: "Delete 1 message?" }).getByRole("button", { name: "Delete" }).click();
  await page.getByText("Deleted 1 message.").waitFor();
  await page.getByText(hostile("body")).waitFor({ state: "detached" });
  const { messages } = await ask<Browsed>("GET", `${queuePath}/messages`);
  assert.deepEqual(
    messages.map((m) => m.payload),
    ["first", "last"],
  );
}

/** drawsLine waits until the chart with the title has a line between two points. */
const drawsLine = (page: Page, title: string) =>
  page.locator(`svg[aria-label^="${title}: now"] path[d*="L"]`).first().waitFor({ state: "attached" });

async function followAConsumer({ page, go, channel }: Scene): Promise<void> {
  await go(`queues/${vhost}/${inPath.busy}`);
  await page.getByRole("link", { name: `channel ${channel.number}` }).click();
  await page.getByRole("table", { name: "Consumers" }).getByRole("link", { name: names.busy }).waitFor();
  await page.getByText(`guest, in ${names.vhost}`).waitFor();
  await drawsLine(page, "Messages");
  const { name, user_provided_name: given } = channel.connection_details;
  await page
    .getByRole("link", { name: given || name })
    .first()
    .click();
  await drawsLine(page, "Traffic");
}

async function lookAtABroker({ page, go, brokers }: Scene): Promise<void> {
  await go("cluster");
  for (const [i, b] of brokers.entries()) {
    const card = page.getByRole("region", { name: `Broker b${i + 1}` });
    await card.getByText(`amqp ${b.amqp}`).waitFor();
    await card.getByText(`http ${new URL(b.origin).host}`).waitFor();
  }
  await page.getByRole("link", { name: "b3", exact: true }).click();
  await drawsLine(page, "Memory");
  assert.equal(await page.getByRole("region", { name: /^Broker / }).count(), 1);
}

async function seeTypeAndLeader({ page, ask, go }: Scene): Promise<void> {
  const { node } = await ask<Queue>("GET", queuePath);
  await go("queues");
  const row = page.getByRole("table", { name: "Queues" }).getByRole("row").filter({ hasText: names.queue });
  for (const name of ["quorum", node]) await row.getByRole("cell", { name, exact: true }).waitFor();
}

async function permitAUser({ page, ask, go }: Scene): Promise<void> {
  await go(`users/${inPath.user}`);
  await page.getByRole("button", { name: "New permission" }).click();
  await page.getByRole("dialog").getByLabel("Virtual host").selectOption("/");
  await page.getByRole("button", { name: "Set the permissions" }).click();
  await page.getByLabel(`Change ${names.user} in /`).waitFor();
  assert.equal((await ask<{ read: string }>("GET", `permissions/%2F/${inPath.user}`)).read, ".*");
}

async function setALimit({ page, ask, go }: Scene): Promise<void> {
  await go("limits");
  await page.getByLabel(`Change ${names.vhost}`).click();
  await page.getByLabel("Maximum queues").fill("77");
  await page.getByRole("button", { name: "Change the virtual host" }).click();
  await page.getByText("77 queues").waitFor();
  assert.deepEqual(await ask("GET", `vhost-limits/${vhost}`), [{ vhost: names.vhost, value: { "max-queues": 77 } }]);
  const deleting = page.getByRole("button", { name: /^Delete/ });
  assert.equal(await deleting.count(), 0, "a button that seems to delete a limit must not delete its owner");
}

async function renameTheCluster({ page, ask, go }: Scene): Promise<void> {
  await go("cluster-name");
  await page.getByLabel("Name").fill(hostile("cluster"));
  await page.getByRole("button", { name: "Rename the cluster" }).click();
  await page.getByText("The cluster is called").waitFor();
  assert.deepEqual(await ask("GET", "cluster-name"), { name: hostile("cluster") });
}

async function seeWhoHoldsAMessage({ page, ask, go, brokers }: Scene): Promise<void> {
  await ask("PUT", "queues/%2F/held", { durable: true });
  const message = { properties: {}, routing_key: "held", payload: "x", payload_encoding: "string" };
  await ask("POST", "exchanges/%2F/amq.default/publish", message);
  const url = `amqp://${brokers[1]?.amqp}`;
  const consumer = spawn(binary, ["consume", "held", "--follow", "--requeue", "--url", url], { stdio: "ignore" });
  try {
    await go("queues/%2F/held");
    await page.getByRole("table", { name: "Unacknowledged messages" }).getByRole("link").waitFor();
  } finally {
    consumer.kill("SIGKILL");
  }
}

async function changeAChangedUser({ page, ask, go, brokers }: Scene): Promise<void> {
  await ask("PUT", "users/rotated", { password: "old", tags: "administrator" });
  await go("users/rotated");
  await page.getByLabel("Change rotated").click();
  await ask("PUT", "users/rotated", { password: "new", tags: "management" });
  await page.getByLabel("Maximum connections").fill("5");
  await page.getByRole("button", { name: "Change the user" }).click();
  await page.getByText("5 connections").waitFor();
  const { tags } = await api<{ tags: string[] }>("GET", "whoami", undefined, "rotated:new", brokers[0]?.origin);
  assert.deepEqual(tags, ["management"]);
}

async function useANewVhost({ page, go }: Scene): Promise<void> {
  await go("vhosts");
  await page.getByRole("button", { name: "New virtual host" }).click();
  await page.getByRole("dialog").getByLabel("Name").fill("fresh");
  await page.getByRole("button", { name: "Create the virtual host" }).click();
  await page.getByRole("link", { name: "fresh" }).waitFor();
  await go("exchanges/fresh/amq.topic");
  await page.getByRole("button", { name: "New binding" }).waitFor();
}

async function openACutAddress({ page, go }: Scene): Promise<void> {
  const lists = { "queues/": "Queues", "queues/%2F": "Queues", "exchanges/%2F/": "Exchanges" };
  for (const [address, name] of Object.entries(lists)) {
    await go(address);
    await page.getByRole("table", { name }).waitFor();
  }
}

async function copyAVhost({ page, ask, go }: Scene): Promise<void> {
  await ask("PUT", "vhosts/original", {});
  await ask("PUT", "vhosts/copy", {});
  await ask("PUT", `queues/original/${inPath.queue}`, { durable: true });
  await go("definitions");
  await page.getByLabel("Virtual host").selectOption("original");
  const download = page.waitForEvent("download");
  await page.getByText("Download definitions").click();
  await page.getByLabel("File with definitions").setInputFiles(await (await download).path());
  await page.getByLabel("Virtual host").selectOption("copy");
  await page.getByRole("button", { name: "Import" }).click();
  await page.getByText(/^All of .* is there/).waitFor();
  assert.deepEqual(await ask("GET", "queues/copy?columns=name"), [{ name: names.queue }]);
}

async function declareAnInternalExchange({ page, go }: Scene): Promise<void> {
  await go("exchanges");
  await page.getByRole("button", { name: "New exchange" }).click();
  const dialog = page.getByRole("dialog");
  await dialog.getByLabel("Name", { exact: true }).fill("inner");
  for (const label of ["Auto-delete", "Internal"]) await dialog.getByLabel(label).check();
  await dialog.getByRole("button", { name: "Create the exchange" }).click();
  await dialog.waitFor({ state: "detached" });
  await go("exchanges/%2F/inner");
  for (const text of ["internal", "while it has bindings"]) await page.getByText(text, { exact: true }).waitFor();
  assert.equal(await page.getByRole("button", { name: "Publish" }).count(), 0, "an internal exchange takes no publish");
}

async function bindWithArgumentsAndDots({ page, ask, go }: Scene): Promise<void> {
  const path = `queues/${vhost}/dots`;
  const bound = async () => (await ask<Binding[]>("GET", `${path}/bindings`)).filter((b) => b.source);
  const dialog = page.getByRole("dialog");
  await ask("PUT", path, { durable: true });
  await go(path);
  for (const key of [".", "..", "a.b"]) {
    await page.getByRole("button", { name: "New binding" }).click();
    await dialog.getByLabel("From exchange").fill(names.topic);
    await dialog.getByLabel("Routing key").fill(key);
    if (key === "a.b") {
      await dialog.getByLabel("Add an argument").fill("owner");
      await page.keyboard.press("Enter");
      await page.keyboard.type("shop");
    }
    await dialog.getByRole("button", { name: "Bind" }).click();
    await dialog.waitFor({ state: "detached" });
    assert.deepEqual((await bound())[0]?.arguments, key === "a.b" ? { owner: "shop" } : {});
    const unbind = page.getByLabel(`Unbind from ${names.topic}`);
    await unbind.click();
    await dialog.getByRole("button", { name: "Unbind" }).click();
    await unbind.waitFor({ state: "detached" });
    assert.deepEqual(await bound(), []);
  }
}

async function publishBytes({ page, ask, go }: Scene): Promise<void> {
  await ask("PUT", "queues/%2F/bytes", { durable: true });
  await go("queues/%2F/bytes");
  await page.getByRole("button", { name: "Publish" }).click();
  const dialog = page.getByRole("dialog");
  await dialog.getByLabel("Decode Base64").check();
  await dialog.getByLabel("Body").fill("no Base64!");
  await dialog.getByRole("button", { name: "Publish" }).click();
  await dialog
    .getByRole("alert")
    .filter({ hasText: /base64/i })
    .waitFor();
  await dialog.getByLabel("Body").fill("AP8A/w==");
  await dialog.getByRole("button", { name: "Publish" }).click();
  await dialog.waitFor({ state: "detached" });
  const request = { count: 2, ackmode: "ack_requeue_false", encoding: "base64" };
  const messages = await ask<{ payload: string }[]>("POST", "queues/%2F/bytes/get", request);
  assert.deepEqual(
    messages.map((m) => m.payload),
    ["AP8A/w=="],
  );
}

async function shovelToAMQP10({ page, ask, go, brokers }: Scene): Promise<void> {
  const stored = async () => (await ask<{ value: object }>("GET", "parameters/shovel/%2F/ten")).value;
  const dialog = page.getByRole("dialog");
  const source = { "src-uri": "amqp:///%2F", "src-queue": "ten.from", "dest-uri": `amqp://${brokers[1]?.amqp}` };
  await ask("PUT", "queues/%2F/ten.to", { durable: true });
  await go("shovels");
  await page.getByRole("button", { name: "New shovel" }).click();
  await dialog.getByLabel("Name").fill("ten");
  await dialog.getByLabel("Virtual host").selectOption("/");
  await dialog.getByLabel("Source queue").fill("ten.from");
  await dialog.getByLabel("Destination URI").fill(source["dest-uri"]);
  await dialog.getByLabel("Destination queue").fill("left behind");
  await dialog.getByLabel("Destination protocol").selectOption("AMQP 1.0");
  await dialog.getByLabel("Destination address").fill("/queues/ten.to");
  await dialog.getByLabel("Add forwarding headers").check();
  await dialog.getByRole("button", { name: "Create the shovel" }).click();
  await dialog.waitFor({ state: "detached" });
  const to10 = { "dest-protocol": "amqp10", "dest-address": "/queues/ten.to", "dest-add-forward-headers": true };
  assert.deepEqual(await stored(), { ...source, ...to10 });

  await page.getByLabel("Change ten").click();
  await dialog.getByLabel("Destination protocol").selectOption("AMQP 0-9-1");
  await dialog.getByLabel("Destination queue").fill("ten.to");
  await dialog.getByLabel("Add forwarding headers").uncheck();
  await dialog.getByRole("button", { name: "Change the shovel" }).click();
  await dialog.waitFor({ state: "detached" });
  assert.deepEqual(await stored(), { ...source, "dest-protocol": "amqp091", "dest-queue": "ten.to" });
}

async function filterUsers({ page, ask, go }: Scene): Promise<void> {
  const users = Array.from({ length: 11 }, (_, i) => ({ name: `worker${i}`, password_hash: "", tags: "" }));
  await ask("POST", "definitions", { users });
  await go("users");
  await page.getByLabel("Filter the users").fill("<IMG");
  const table = page.getByRole("table", { name: "Users" });
  await table.getByText("worker0").waitFor({ state: "detached" });
  assert.deepEqual(await table.getByRole("link").allInnerTexts(), [names.user]);
}

async function closeOnAPhone({ page, go }: Scene): Promise<void> {
  await page.setViewportSize({ width: 360, height: 700 });
  try {
    await go(`queues/${vhost}/${inPath.busy}`);
    const button = page.getByRole("button", { name: "Close the connection" });
    await button.waitFor();
    const box = await button.boundingBox();
    assert.ok(box && box.x + box.width <= 360, `the button lies outside the screen: ${JSON.stringify(box)}`);
  } finally {
    await page.setViewportSize({ width: 1280, height: 800 });
  }
}

async function meetARefusal({ page, ask, brokers }: Scene): Promise<void> {
  await ask("PUT", "users/limited", { password: "limited", tags: "management" });
  const own = await page.context().browser()?.newPage();
  assert.ok(own);
  await own.goto(`${brokers[0]?.origin}/#/${queuePath}`);
  await signIn(own, "limited", "limited");
  await own.getByText("You have no permissions in this virtual host.").first().waitFor();
  await own.close();
}

/** addresses lists every address of RabbitMQ 4.2's page and its plugins, with the heading and a text to expect. */
function addresses({ channel }: Scene): [address: string, heading: string, text: string][] {
  const connection = channel.connection_details;
  const client = connection.user_provided_name || connection.name;
  const links = "Shovels and federation";
  const noErlang = "has no Erlang processes";
  return [
    ["", "Queues", "Backlog"],
    ["cluster-name", "Cluster name", "Rename the cluster"],
    ["nodes/b2", "Broker b2", "Listeners"],
    ["nodes/rabbit%40b2", "Broker b2", "Listeners"],
    ["nodes/rabbit%40old", "", "See all brokers"],
    ["connections", "Connections", client],
    [`connections/${encodeURIComponent(connection.name)}`, client, "Client properties"],
    ["channels", "Channels", client],
    [`channels/${encodeURIComponent(channel.name)}`, `Channel ${channel.number}`, names.busy],
    ["exchanges", "Exchanges", names.topic],
    [`exchanges/${vhost}/${inPath.topic}`, names.topic, "Test the routing"],
    ["queues", "Queues", names.queue],
    [queuePath, names.queue, "Bindings"],
    ["vhosts", "Virtual hosts", names.vhost],
    [`vhosts/${vhost}`, names.vhost, names.user],
    ["users", "Users", names.user],
    [`users/${inPath.user}`, names.user, names.vhost],
    ["users/nobody", "nobody", "This does not exist"],
    ["policies", "Policies", names.policy],
    [`policies/${vhost}/${inPath.policy}`, names.policy, "^none$"],
    ["limits", "Limits", names.user],
    ["feature-flags", "", "has no feature flags"],
    ["deprecated-features", "", "has no deprecated features"],
    ["federation", links, "Federation upstreams"],
    ["federation-upstreams", links, names.upstream],
    [`federation-upstreams/${vhost}/${inPath.upstream}`, names.upstream, "amqp:///"],
    ["shovels", links, names.shovel],
    ["dynamic-shovels", links, names.shovel],
    [`dynamic-shovels/${vhost}/${inPath.shovel}`, names.shovel, "queue from"],
    ["stream/connections", "Connections", client],
    [`stream/connections/${vhost}/${encodeURIComponent(connection.name)}`, client, "Client properties"],
    ["stream/super-streams", "", "add_super_stream"],
    ["traces", "Traces", names.trace],
    ["traces/b1", "Traces", names.trace],
    [`traces/node/b1/${vhost}/${inPath.trace}`, names.trace, "The trace holds"],
    ["top", "", noErlang],
    ["top/ets", "", noErlang],
    ["top/b1/20", "", noErlang],
    ["top/ets/b1/20", "", noErlang],
    ["process/%3C0.1.0%3E", "", noErlang],
  ];
}

async function openEachAddress(scene: Scene): Promise<void> {
  const { page, go } = scene;
  const main = page.getByRole("main");
  await page.evaluate(axe.source);
  for (const [address, heading, text] of addresses(scene)) {
    await go(address);
    if (heading) await main.getByRole("heading", { level: 1, name: heading }).waitFor();
    await main.getByText(text).first().waitFor();
    await main.getByText("Loading…").first().waitFor({ state: "detached" });
    assert.equal(await page.locator("img").count(), 0, `#/${address} shows a name as HTML`);
    if (!address.includes("/")) continue;
    assert.equal(await main.getByText("other", { exact: true }).count(), 0, `#/${address} shows another object`);
    if (!/^(nodes\/b2|channels|users|vhosts)/.test(address)) continue; // Other tests check the other views.
    const faults = await page.evaluate<axe.AxeResults>("axe.run({ runOnly: ['wcag2a', 'wcag2aa'] })");
    assert.deepEqual(
      faults.violations.map((v) => `${v.id}: ${v.nodes[0]?.html}`),
      [],
    );
  }
}

async function seeAFailoverAfterwards({ page, ask, brokers }: Scene): Promise<void> {
  const { groups } = await ask<Cluster>("GET", "cluster");
  const name = groups[1]?.leader ?? "";
  const leader = brokers[Number(name.slice(1)) - 1];
  const witness = brokers.find((b) => b !== leader);
  assert.ok(leader && witness);
  await leader.kill();
  await until("another broker leads", async () => {
    const { promotions } = await api<Cluster>("GET", "cluster", undefined, undefined, witness.origin);
    return promotions.some((p) => p.from === name && ["gone", "silent"].includes(p.reason));
  });
  await leader.restart();
  await page.goto(`${leader.origin}/#/cluster`);
  await page.locator("summary", { hasText: `from ${name}` }).waitFor();
  const changes = page.getByRole("table", { name: "Changes of leaders" });
  const failovers = changes.getByRole("row", { name: new RegExp(`${name} → b. the previous leader was`) });
  await failovers.first().waitFor();
}

test("a user of RabbitMQ finds the way", options, async (t) => {
  const scene = await startScene(t);
  const tasks = {
    "a queue is bound and unbound in its own view": bindAndUnbind,
    "one message is deleted": deleteOneMessage,
    "a consumer leads to its channel and its connection, with their charts": followAConsumer,
    "each broker has its listeners, and a view with charts": lookAtABroker,
    "the list of queues has their types and leaders": seeTypeAndLeader,
    "a user gets a permission in the user's own view": permitAUser,
    "a limit is set": setALimit,
    "a queue shows who holds its unacknowledged messages": seeWhoHoldsAMessage,
    "a user's form keeps a password and a tag that have changed meanwhile": changeAChangedUser,
    "a new virtual host can be used without a reload": useANewVhost,
    "an address that lacks the name leads to the list": openACutAddress,
    "the definitions of one virtual host are exported and imported": copyAVhost,
    "an internal auto-delete exchange is declared, and shown as such": declareAnInternalExchange,
    "a binding gets arguments, and the keys . and .. are unbound": bindWithArgumentsAndDots,
    "a body is given in Base64": publishBytes,
    "a shovel gets AMQP 1.0 and forwarding headers, and loses them again": shovelToAMQP10,
    "a long list of users is filtered": filterUsers,
    "a consumer's connection can be closed on a phone": closeOnAPhone,
    "a refusal says what the user lacks": meetARefusal,
    "the cluster is renamed": renameTheCluster,
    "each of RabbitMQ's addresses leads to its view, or says why there is none": openEachAddress,
    "a restarted broker lists the failover that it has missed": seeAFailoverAfterwards,
  };
  for (const [name, task] of Object.entries(tasks)) await t.test(name, () => task(scene));
});
