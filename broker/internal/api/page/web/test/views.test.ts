// The broker that a view comes from, crowded exchanges, and the columns and filters of the list of queues.
import assert from "node:assert/strict";
import { createServer, request } from "node:http";
import { after, before, type TestContext, test } from "node:test";
import type { Browser, Page } from "playwright-core";
import { isProxied, others, remember } from "../src/brokers";
import type { BrokerPage } from "../src/types";
import { api, open, program, signIn, url } from "./browser";
import { binary, cluster, listen } from "./cluster";

const options = program ? {} : { skip: "there is no Chromium here" };
const vhost = "views";
let browser: Browser;

before(async () => {
  if (program) browser = await open();
});
after(() => browser?.close());

async function start(t: TestContext, address: string, user = "guest"): Promise<Page> {
  const context = await browser.newContext({ viewport: { width: 1280, height: 800 } });
  t.after(() => context.close());
  context.setDefaultTimeout(15_000);
  const page = await context.newPage();
  await page.goto(address);
  await signIn(page, user, user);
  return page;
}

/** broker describes a broker whose listeners are given as URLs. */
const broker = (name: string, host: string, ...urls: string[]): BrokerPage => ({
  name,
  host,
  listeners: urls
    .map((u) => new URL(u))
    .map((u) => ({
      node: name,
      protocol: u.protocol.slice(0, -1),
      ip_address: u.hostname.replace(/[[\]]/g, ""),
      port: Number(u.port),
    })),
});

test("another broker's address is one that the browser can reach", () => {
  const own = broker("b1", "one.internal", "http://0.0.0.0:15672", "https://0.0.0.0:15671");
  const both = broker("b2", "two.internal", "http://0.0.0.0:15672", "https://[::]:15671");
  const cases: [page: string, other: BrokerPage, want: string][] = [
    ["http://one:15672/", both, "http://two.internal:15672"],
    ["https://one:15671/", both, "https://two.internal:15671"],
    ["https://proxy/mq/", both, "https://two.internal:15671"],
    ["http://one:15672/", broker("b2", "10.0.0.2", "http://192.168.0.2:81"), "http://192.168.0.2:81"],
    ["http://one:15672/", broker("b2", "fd00::2", "https://[::]:82"), "https://[fd00::2]:82"],
    ["http://one:15672/", broker("b2", "one.internal", "http://0.0.0.0:83"), "http://one:83"],
    ["http://proxy/mq/", broker("b2", "one.internal", "http://0.0.0.0:83"), "http://one.internal:83"],
    ["http://localhost:15672/", broker("b2", "one.internal", "http://127.0.0.1:84"), "http://localhost:84"],
    ["http://localhost:15672/", broker("b2", "two", "http://127.0.0.1:84"), "serves the page only on its own machine"],
    ["http://one:15672/", broker("b2", "two"), "has no page"],
    ["http://one:15672/", { name: "b2", host: "two", listeners: null }, "has not answered"],
  ];
  for (const [page, other, want] of cases) {
    const found = others([own, other], "b1", new URL(page)).map((o) => o.origin ?? o.why);
    assert.deepEqual(found, [want], `${JSON.stringify(other)} from ${page}`);
  }
  const pages = ["http://one:15672/", "http://one:8080/", "http://one:15672/mq/"];
  assert.deepEqual(
    pages.map((page) => isProxied(own, new URL(page))),
    [false, true, true],
  );
  assert.deepEqual(remember([own, both], [{ ...both, listeners: null }]), [both]);
});

/** proxy serves a broker under the path /mq/, and answers 502 if the broker is gone. */
async function proxy(t: TestContext, origin: string): Promise<string> {
  const server = createServer((asked, answer) => {
    const path = asked.url?.replace(/^\/mq/, "");
    const passed = request(origin, { path, method: asked.method, headers: asked.headers }, (got) => {
      got.pipe(answer.writeHead(got.statusCode ?? 502, got.headers));
    });
    asked.pipe(passed.on("error", () => (answer.headersSent ? answer : answer.writeHead(502)).end()));
  });
  t.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${await listen(server)}/mq`;
}

const clustered = binary ? options : { skip: "MIRRORMQ does not name the mirrormq program" };

test("when its broker is killed, a view links to itself on the other brokers", clustered, async (t) => {
  const [b1, b2, b3] = await cluster(t);
  assert.ok(b1 && b2 && b3);
  await api("PUT", "users/plain", { password: "plain", tags: "management" }, undefined, b1.origin);
  const view = "#/exchanges?name=amq";
  const direct = await start(t, `${b1.origin}/${view}`, "plain");
  const proxied = await start(t, `${await proxy(t, b1.origin)}/${view}`, "plain");
  for (const page of [direct, proxied]) await page.locator("summary", { hasText: "from b1" }).waitFor();
  await b1.kill();
  for (const page of [direct, proxied]) {
    const alert = page.getByRole("alert").filter({ hasText: "Broker b1 has not answered since" });
    await alert.waitFor();
    const links = await alert.getByRole("link").evaluateAll((all) => all.map((a) => a.getAttribute("href")));
    assert.deepEqual(links, [`${b2.origin}/${view}`, `${b3.origin}/${view}`]);
    assert.equal(await alert.getByText("without your proxy").count(), page === proxied ? 1 : 0);
  }
  await direct.getByRole("alert").getByRole("link", { name: "b3" }).click();
  await direct.locator("summary", { hasText: "from b3" }).waitFor();
  assert.equal(await direct.getByRole("searchbox").inputValue(), "amq");
});

/** define imports definitions into a virtual host that ends with the test. */
async function define(t: TestContext, definitions: object): Promise<void> {
  await api("PUT", `vhosts/${vhost}`, {});
  t.after(() => api("DELETE", `vhosts/${vhost}`));
  await api("PUT", `permissions/${vhost}/guest`, { configure: ".*", write: ".*", read: ".*" });
  await api("POST", `definitions/${vhost}`, definitions);
}

test("an exchange with 50 bindings fits the screen, and a filter finds one", options, async (t) => {
  const names = Array.from({ length: 50 }, (_, i) => `warehouse.${i}`);
  await define(t, {
    exchanges: [{ name: "stock", type: "topic", durable: true }],
    queues: names.map((name) => ({ name, durable: true })),
    bindings: names.map((destination, i) => ({
      source: "stock",
      destination,
      destination_type: "queue",
      routing_key: `stock.site${i}.#`,
    })),
  });
  const page = await start(t, `${url}/#/exchanges/${vhost}/stock`);
  const rows = page.getByRole("list", { name: "Destinations" }).getByRole("listitem");
  await rows.nth(49).waitFor();
  const inSight = (all: Element[]) =>
    all.filter((row) => {
      const { left, bottom } = row.getBoundingClientRect();
      return row.contains(document.elementFromPoint(left + 2, bottom - 2));
    }).length;
  assert.equal(await rows.evaluateAll(inSight), 50);
  await page.setViewportSize({ width: 360, height: 700 });
  const box = await page.locator(".picture").boundingBox();
  assert.ok(box && box.x + box.width <= 360 && box.height <= 700, `on a phone, the picture is ${JSON.stringify(box)}`);
  await page.getByRole("searchbox", { name: "Filter the destinations" }).fill("SITE37");
  await page.getByText("1 of 50 bindings").waitFor();
  await rows.getByRole("button", { name: "Unbind warehouse.37" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Unbind" }).click();
  await page.getByText("0 of 49 bindings").waitFor();
});

test("the list of queues remembers its columns, and filters by regular expression", options, async (t) => {
  await define(t, {
    queues: [
      { name: "v.eu", durable: true, arguments: { "x-queue-type": "quorum", "x-message-ttl": 5000 } },
      { name: "v.us", durable: true },
      { name: "v.eu.old", durable: true },
    ],
    policies: [{ name: "capped", pattern: "eu$", "apply-to": "queues", definition: { "max-length": 9 } }],
  });
  const page = await start(t, `${url}/#/queues?vhost=${vhost}`);
  await page.getByText("Columns").click();
  for (const name of ["Leader", "Policy", "Features", "Size"]) await page.getByRole("checkbox", { name }).click();
  await page.keyboard.press("Escape");
  await page.getByRole("checkbox", { name: "Regex" }).click();
  await page.getByRole("searchbox").fill("\\.(eu|us");
  await page.getByRole("alert").getByText("missing closing ): `\\.(eu|us`").waitFor();
  await page.getByRole("searchbox").fill("\\.(eu|us)$");
  await page.reload();
  await page.getByText("2 queues of 3").waitFor();
  await page.getByRole("row", { name: /v\.eu.* quorum capped durable TTL max length/ }).waitFor();
  assert.equal(await page.getByRole("columnheader", { name: "Size" }).count(), 0);
});
