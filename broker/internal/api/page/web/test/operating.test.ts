// The navigation, the list of connections, and a broker that copies streams.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import type { Browser, Page } from "playwright-core";
import type { Node } from "../src/types";
import { api, open, program, signIn, url } from "./browser";

const options = program ? {} : { skip: "there is no Chromium here" };
let browser: Browser;

before(async () => {
  if (program) browser = await open();
});
after(() => browser?.close());

/** start opens a view. It replaces the broker's answers at the given paths. */
async function start(view: string, answers: Record<string, unknown>): Promise<Page> {
  const page = await browser.newPage({ viewport: { width: 1366, height: 768 } });
  for (const [path, json] of Object.entries(answers)) {
    await page.route(
      (asked) => asked.pathname === `/api/${path}`,
      (route) => route.fulfill({ json }),
    );
  }
  await page.goto(`${url}/#/${view}`);
  await signIn(page);
  return page;
}

test("the navigation shows all its entries, on a laptop and on a phone", options, async () => {
  const name = "rabbit@production-server-0.production-nodes.messaging.svc.cluster.local";
  const page = await start("queues", { "cluster-name": { name } });
  await page.getByText(name).waitFor();
  const header = await page.getByRole("banner").boundingBox();
  assert.ok(header && header.height < 60, `the header is ${header?.height} px high, want one row`);
  const entries = page.getByRole("navigation", { name: "Pages", exact: true }).getByRole("link");
  for (const width of [1366, 1024, 360]) {
    await page.setViewportSize({ width, height: 768 });
    const boxes = await entries.evaluateAll((all) => all.map((a) => a.getBoundingClientRect().toJSON()));
    assert.ok(
      boxes.every((box) => box.right <= width),
      `want all entries within ${width} px`,
    );
    assert.ok(new Set(boxes.map((box) => box.top)).size <= 2, `want at most two rows at ${width} px`);
  }
  await page.close();
});

test("connections show their protocol, TLS and container id, and are filtered by user", options, async () => {
  const still = { rate: 0 };
  const common = {
    vhost: "/",
    state: "running",
    channels: 1,
    connected_at: 0,
    client_properties: {},
    recv_oct_details: still,
    send_oct_details: still,
  };
  const shop = { ...common, name: "c1", user: "a/b", protocol: "AMQP 1-0", ssl: true, container_id: "<b>shop</b>" };
  const lamp = { ...common, name: "c2", user: "home", protocol: "MQTT 5.0", user_provided_name: "lamp" };
  const listOf = (...items: unknown[]) => ({
    items,
    page: 1,
    page_count: 1,
    filtered_count: items.length,
    total_count: items.length,
  });
  const page = await start("connections", {
    connections: listOf(shop, lamp),
    "connections/username/a%2Fb": listOf(shop),
  });
  const lampRow = page.getByRole("row", { name: /^lamp .* MQTT 5.0 no / });
  await lampRow.waitFor();
  await page.getByLabel("Filter by user").fill("a/b");
  await lampRow.waitFor({ state: "detached" });
  await page.getByRole("row", { name: /^<b>shop<.* AMQP 1-0 yes / }).waitFor();
  await page.getByLabel("Filter by user").fill("stranger");
  await page.getByText("“stranger” has no connections.").waitFor();
  await page.close();
});

test("a broker's card shows how far it has copied streams", options, async () => {
  const [node] = await api<Node[]>("GET", "nodes");
  const log = { ...node?.log, stream_copying: [{ group: 2, copied_bytes: 300, total_bytes: 900 }] };
  const page = await start("cluster", { nodes: [{ ...node, log }] });
  await page.getByText("the streams of group 2: 300 B of 900 B").waitFor();
  await page.close();
});
