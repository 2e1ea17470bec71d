// The page over HTTPS, behind a proxy, and for the users of another backend.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { createServer, request } from "node:http";
import { createServer as createSecureServer } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { after, before, type TestContext, test } from "node:test";
import type { Browser, Page } from "playwright-core";
import { api, open, program, signIn } from "./browser";
import { alone, binary, freeAddresses, listen } from "./cluster";

const options = program && binary ? {} : { skip: "this needs Chromium, and the mirrormq program in MIRRORMQ" };
let browser: Browser;

before(async () => {
  if (program) browser = await open();
});
after(() => browser?.close());

/** certificate returns the files of a self-signed certificate and of its key. */
async function certificate(t: TestContext): Promise<{ cert: string; key: string }> {
  const dir = await mkdtemp(join(tmpdir(), "mirrormq-page-"));
  t.after(() => rm(dir, { recursive: true }));
  const files = { cert: join(dir, "cert.pem"), key: join(dir, "key.pem") };
  const command = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=127.0.0.1";
  execFileSync("openssl", [...command.split(" "), "-out", files.cert, "-keyout", files.key], { stdio: "ignore" });
  return files;
}

/** proxy acts as the nginx of the manual's "Behind a proxy", with TLS. It returns the URL of the prefix. */
async function proxy(t: TestContext, origin: string, prefix: string): Promise<string> {
  const { cert, key } = await certificate(t);
  const server = createSecureServer({ cert: readFileSync(cert), key: readFileSync(key) }, (asked, answer) => {
    if (!asked.url?.startsWith(`${prefix}/`)) {
      answer.writeHead(404).end();
      return;
    }
    const headers = { ...asked.headers, "x-forwarded-for": asked.socket.remoteAddress, "x-forwarded-proto": "https" };
    const forwarded = request(origin + asked.url, { method: asked.method, headers }, (got) =>
      got.pipe(answer.writeHead(got.statusCode ?? 502, got.headers)),
    );
    asked.pipe(forwarded.on("error", () => answer.destroy()));
  });
  t.after(() => server.close().closeAllConnections());
  return `https://127.0.0.1:${await listen(server)}${prefix}`;
}

/** visit opens the page. The list of faults gets its errors, and its requests outside the root. */
async function visit(t: TestContext, root: string): Promise<{ page: Page; faults: string[] }> {
  const context = await browser.newContext({ ignoreHTTPSErrors: true, viewport: { width: 1280, height: 800 } });
  t.after(() => context.close());
  const page = await context.newPage();
  const faults: string[] = [];
  page.on("pageerror", (e) => faults.push(e.message));
  page.on("request", (asked) => asked.url().includes(`${root}/`) || faults.push(`a request for ${asked.url()}`));
  await page.goto(`${root}/#/queues`);
  return { page, faults };
}

const button = (page: Page, name: string) => page.getByRole("button", { name, exact: true });

/** useQueue creates a queue in the vhost "/", publishes a message to it, and looks at that. */
async function useQueue(page: Page, root: string, name: string): Promise<void> {
  const form = page.getByRole("dialog");
  await button(page, "New queue").first().click();
  await form.getByLabel("Name", { exact: true }).fill(name);
  await button(page, "Create the queue").click();
  await form.waitFor({ state: "hidden" });
  await page.goto(`${root}/#/queues/%2F/${encodeURIComponent(name)}`);
  await page.getByRole("heading", { name, level: 1 }).waitFor();
  await page.getByRole("button", { name: /^Publish/ }).click();
  await form.getByLabel("Body").fill("two pizzas");
  await form.getByRole("button", { name: "Publish", exact: true }).click();
  await form.waitFor({ state: "hidden" });
  await page.getByRole("button", { name: /^Look (at messages|again)$/ }).click();
  await page.locator(".messages .excerpt").getByText("two pizzas").waitFor();
}

/** work does an administrator's tasks over HTTPS, from the sign-in to the sign-out. */
async function work(t: TestContext, root: string, cookiePath: string): Promise<void> {
  const { page, faults } = await visit(t, root);
  await signIn(page);
  await useQueue(page, root, "shop/orders");
  const cookies = () => page.context().cookies();
  assert.deepEqual(
    (await cookies()).map(({ path, secure, httpOnly }) => ({ path, secure, httpOnly })),
    [{ path: cookiePath, secure: true, httpOnly: true }],
  );
  await page.goto(`${root}/#/definitions`);
  await page.reload();
  const [download] = await Promise.all([page.waitForEvent("download"), page.getByText("Download definitions").click()]);
  assert.match(await readFile(await download.path(), "utf8"), /"shop\/orders"/);
  await button(page, "Sign out").click();
  await button(page, "Sign in").waitFor();
  assert.deepEqual(await cookies(), []);
  assert.deepEqual(faults, []);
}

test("an administrator works over HTTPS", options, async (t) => {
  const [http, https] = await freeAddresses(2);
  const { cert, key } = await certificate(t);
  await alone(t, { http, https, "tls-cert": cert, "tls-key": key });
  await work(t, `https://${https}`, "/");
});

test("an administrator works behind a proxy with TLS and a path prefix", options, async (t) => {
  const [http] = await freeAddresses(1);
  const { origin } = await alone(t, { http, "http-path-prefix": "/mq" });
  await work(t, await proxy(t, origin, "/mq"), "/mq/");
});

/** backend starts an HTTP service for logins. Its users may use only the queues whose names begin with their own. */
async function backend(t: TestContext) {
  const state = { isDown: false, password: "secret" };
  const server = createServer(async (asked, answer) => {
    const { username = "", password, resource, name } = Object.fromEntries(new URLSearchParams(await text(asked)));
    if (state.isDown) answer.writeHead(500).end();
    else if (asked.url === "/user" && password !== state.password) answer.end("deny");
    else if (asked.url === "/user") answer.end(username === "ann" ? "allow management" : "allow");
    else answer.end(resource === "queue" && !name?.startsWith(username) ? "deny" : "allow");
  });
  t.after(() => server.close().closeAllConnections());
  const origin = `http://127.0.0.1:${await listen(server)}`;
  const paths = ["user", "vhost", "resource", "topic"].map((kind) => [`auth_http.${kind}_path`, `${origin}/${kind}`]);
  const chain = { "auth_backends.1": "internal", "auth_backends.2": "http", "auth_cache.cache_ttl": "1" };
  return { state, logins: JSON.stringify({ ...chain, ...Object.fromEntries(paths) }) };
}

test("a user of an HTTP service signs in, has its rights, and outlasts its outage", options, async (t) => {
  const { state, logins } = await backend(t);
  const [http] = await freeAddresses(1);
  const { origin } = await alone(t, { http, logins });
  await api("PUT", "queues/%2F/bobs", {}, undefined, origin);
  const { page, faults } = await visit(t, origin);
  const alert = (words: string | RegExp) => page.getByRole("alert").getByText(words).first().waitFor();
  await signIn(page, "ann", "wrong");
  await alert("Login failed");
  await signIn(page, "bob", "secret");
  await alert("may not use this page");
  await signIn(page, "ann", "secret");
  await useQueue(page, origin, "ann.jobs");
  assert.doesNotMatch(JSON.stringify(await page.context().storageState()), /secret/);
  await page.goto(`${origin}/#/queues/%2F/bobs`);
  await page.getByRole("heading", { name: "bobs", level: 1 }).waitFor();
  await button(page, "Look at messages").click();
  await alert(/access to queue .bobs./);

  state.isDown = true;
  await page.reload();
  await page.getByText("a backend for logins is unavailable").first().waitFor();
  state.isDown = false;
  await page.getByRole("heading", { name: "bobs", level: 1 }).waitFor();

  state.password = "changed";
  await page.goto(`${origin}/#/exchanges`);
  await page.getByRole("dialog", { name: "Sign in again" }).waitFor();
  await signIn(page, "ann", "changed");
  await page.getByRole("link", { name: "amq.topic" }).waitFor();
  assert.deepEqual(faults, []);
});
