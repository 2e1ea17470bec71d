// Test helpers that drive a browser and the broker at HTTP_URL.
import { appendFileSync, existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { type Browser, chromium, type Locator, type Page } from "playwright-core";

const address = new URL(process.env.HTTP_URL ?? "http://127.0.0.1:15672");
export const url = address.origin;

const names = ["chromium", "chromium-browser", "google-chrome"];

/** program is the browser's path, "" if there is none. */
export const program =
  process.env.CHROMIUM ??
  (process.env.PATH ?? "")
    .split(delimiter)
    .flatMap((dir) => names.map((name) => join(dir, name)))
    .find(existsSync) ??
  "";

// Without a browser, the step of CI counts as skipped: see .ci/skip.
if (!program && process.env.MIRRORMQ_TEST_SKIPS) {
  appendFileSync(process.env.MIRRORMQ_TEST_SKIPS, "the tests in a browser need Chromium\n");
}

// Without a graphics card, an emulated one takes most of the browser's time.
const args = [
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-gpu",
  "--disable-software-rasterizer",
];

export const open = (): Promise<Browser> => chromium.launch({ executablePath: program, args });

/** api makes a request as an administrator, or with the given "user:password". */
export async function api<T = unknown>(
  method: string,
  path: string,
  body?: unknown,
  as = "guest:guest",
  origin = url,
): Promise<T> {
  const answer = await fetch(`${origin}/api/${path}`, {
    method,
    headers: { Authorization: `Basic ${btoa(as)}` },
    body: body === undefined ? undefined : JSON.stringify(body),
  });
  const text = await answer.text();
  if (!answer.ok) throw new Error(`${method} ${path}: ${answer.status} ${text}`);
  return (text ? JSON.parse(text) : undefined) as T;
}

/** until waits for up to 30 seconds until a condition holds. A condition that throws does not hold. */
export async function until(what: string, holds: () => Promise<boolean>): Promise<void> {
  for (const end = Date.now() + 30_000; ; await setTimeout(100)) {
    const result = await holds().catch(String);
    if (result === true) return;
    if (Date.now() > end) throw new Error(`waited in vain until ${what}: ${result}`);
  }
}

export async function declare(name: string, args: Record<string, unknown> = {}): Promise<void> {
  await api("PUT", `queues/%2F/${encodeURIComponent(name)}`, { durable: true, arguments: args });
}

export async function publish(queue: string, ...bodies: string[]): Promise<void> {
  for (const payload of bodies) {
    const message = {
      properties: { headers: { note: "a <b>header</b>" } },
      routing_key: queue,
      payload,
      payload_encoding: "string",
    };
    await api("POST", "exchanges/%2F/amq.default/publish", message);
  }
}

/** count returns the number of messages in a queue. */
export async function count(queue: string): Promise<number> {
  const q = await api<{ messages: number }>("GET", `queues/%2F/${encodeURIComponent(queue)}`);
  return q.messages;
}

export async function signIn(page: Page | Locator, user = "guest", password = "guest"): Promise<void> {
  await page.getByLabel("User").fill(user);
  await page.getByLabel("Password").fill(password);
  await page.getByRole("button", { name: "Sign in" }).click();
}
