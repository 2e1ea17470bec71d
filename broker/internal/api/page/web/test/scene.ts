// Three brokers, a consumer and a browser, for the tests of rabbitmq.test.ts. All names are hostile.
import { spawn } from "node:child_process";
import type { TestContext } from "node:test";
import type { Page } from "playwright-core";
import type { Channel, Queue } from "../src/types";
import { api, open, signIn, until } from "./browser";
import { binary, cluster } from "./cluster";

export const hostile = (what: string) => `<img src=x onerror=alert(1)>${what} /%2F?#&'"`;
export const names = {
  vhost: hostile("vhost"),
  queue: hostile("queue"),
  busy: hostile("busy"),
  topic: hostile("topic"),
  headers: hostile("headers"),
  user: hostile("user"),
  policy: hostile("policy"),
  shovel: hostile("shovel"),
  upstream: hostile("upstream"),
  trace: hostile("trace"),
};
/** inPath has the same names, escaped for an address. */
export const inPath = Object.fromEntries(
  Object.entries(names).map(([k, v]) => [k, encodeURIComponent(v)]),
) as typeof names;
export const { vhost } = inPath;
export const queuePath = `queues/${vhost}/${inPath.queue}`;

type Broker = Awaited<ReturnType<typeof cluster>>[number];

export interface Scene {
  page: Page;
  brokers: Broker[];
  channel: Channel;
  ask: <T>(method: string, path: string, body?: unknown) => Promise<T>;
  go: (address: string) => Promise<unknown>;
}

/** definitions has each hostile object, and beside it one called "other". */
function definitions() {
  const inVhost = (list: object[]) => list.map((one) => ({ vhost: names.vhost, durable: true, ...one }));
  const both = (name: string, rest: object) => inVhost([name, "other"].map((one) => ({ name: one, ...rest })));
  const all = { configure: ".*", write: ".*", read: ".*" };
  const uri = `amqp:///${vhost}`;
  const shovel = { "src-uri": uri, "src-queue": "from", "dest-uri": uri, "dest-queue": "to" };
  return {
    vhosts: [{ name: names.vhost }, { name: "other" }],
    users: [names.user, "other"].map((name) => ({ name, password: "secret", tags: "" })),
    permissions: [
      ...inVhost(["guest", names.user].map((user) => ({ user, ...all }))),
      { user: "other", vhost: "other", ...all },
    ],
    queues: inVhost([{ name: names.queue, arguments: { "x-queue-type": "quorum" } }, { name: names.busy }]),
    exchanges: inVhost([
      { name: names.topic, type: "topic" },
      { name: names.headers, type: "headers" },
    ]),
    policies: both(names.policy, { pattern: "^none$", definition: { "max-length": 9 } }),
    parameters: [
      ...both(names.shovel, { component: "shovel", value: shovel }),
      ...both(names.upstream, { component: "federation-upstream", value: { uri } }),
    ],
  };
}

/** startScene opens the page of b1. A consumer is connected to b2. */
export async function startScene(t: TestContext): Promise<Scene> {
  const brokers = await cluster(t);
  const origin = brokers[0]?.origin;
  const ask = <T>(method: string, path: string, body?: unknown) => api<T>(method, path, body, undefined, origin);
  await ask("POST", "definitions", definitions());
  await ask("PUT", `message-traces/${vhost}/${inPath.trace}`, {});
  const url = `amqp://${brokers[1]?.amqp}/${vhost}`;
  const consumer = spawn(binary, ["consume", names.busy, "--follow", "--url", url], { stdio: "ignore" });
  t.after(() => consumer.kill("SIGKILL"));
  const consumers = async () => (await ask<Queue>("GET", `queues/${vhost}/${inPath.busy}`)).consumer_details;
  await until("the consumer has begun", async () => (await consumers()).length > 0);
  const [first] = await consumers();
  const channel = await ask<Channel>("GET", `channels/${encodeURIComponent(first?.channel_details.name ?? "")}`);
  const browser = await open();
  t.after(() => browser.close());
  const page = await browser.newPage({ viewport: { width: 1280, height: 800 }, bypassCSP: true });
  await page.goto(`${origin}/`);
  await signIn(page);
  await page.getByText("Sign out").waitFor();
  const go = async (address: string) => {
    await page.goto(`${origin}/#/none`); // The previous view must not pass for the next one.
    await page.getByText("There is no such page.").waitFor();
    await page.goto(`${origin}/#/${address}`);
  };
  return { page, brokers, channel, ask, go };
}
