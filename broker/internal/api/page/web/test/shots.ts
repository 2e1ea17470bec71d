// Photographs every view and form of the scene at HTTP_URL, at three widths, light and dark. Each gets one sheet in
// the directory "shots". The script fails if a view scrolls sideways. ONLY is a pattern that selects sheets.
import { mkdir } from "node:fs/promises";
import { setTimeout } from "node:timers/promises";
import type { Page } from "playwright-core";
import type { Finding } from "../src/types";
import { api, open, signIn, url } from "./browser";

const widths = [360, 768, 1280];
const height = 800;

type Step = (page: Page) => Promise<unknown>;

const click =
  (name: string | RegExp, role: "button" | "link" = "button"): Step =>
  (page) =>
    page.getByRole(role, { name, exact: true }).first().click();
const fill =
  (label: string, text: string): Step =>
  (page) =>
    page.getByLabel(label, { exact: true }).last().fill(text);
const add =
  (label: string, name: string, value: string): Step =>
  async (page) => {
    await fill(label, name)(page);
    await page.keyboard.press("Enter");
    await page.keyboard.type(value);
  };
const unfold =
  (text: string): Step =>
  (page) =>
    page.locator("summary", { hasText: text }).click();
const allColumns: Step = async (page) => {
  for (const name of ["Policy", "Features"]) await page.getByRole("checkbox", { name, exact: true }).check();
};
const silence: Step = async (page) => {
  await page.route("**/api/**", (route) => route.abort());
  await page.getByText("has not answered since").waitFor();
};

const queue = (name: string) => `queues/%2F/${name}`;
const exchange = (name: string) => `exchanges/%2F/${name}`;

/** The views that show "Needs attention" come last, since a consumer is stuck only after two minutes. */
const early: Record<string, [route: string, ...steps: Step[]]> = {
  "sign-in": ["queues", (page) => page.context().clearCookies(), (page) => page.reload()],
  exchanges: ["exchanges"],
  "exchanges-new": ["exchanges", click("New exchange")],
  exchange: [exchange("shop"), fill("Routing key", "order.created"), click("Find out")],
  "exchange-crowded": [exchange("events")],
  "exchange-headers": [exchange("documents"), add("Add a header", "format", "pdf"), click("Find out")],
  "exchange-bind": [exchange("documents"), click("New binding"), add("Add a header", "format", "pdf")],
  "exchange-unbind": [exchange("shop"), click(/^Unbind analytics/)],
  "exchange-publish": [exchange("shop"), click("Publish"), add("Add a header", "region", "eu")],
  "exchange-delete": [exchange("shop"), click("Delete")],
  connections: ["connections"],
  channels: ["channels"],
  consumers: ["consumers"],
  connection: ["connections", click("mailer", "link")],
  channel: ["channels", click("channel 1", "link")],
  "connection-close": ["connections", click("mailer", "link"), click("Close the connection")],
  links: ["links"],
  cluster: ["cluster"],
  broker: ["nodes/b2"],
  "cluster-name": ["cluster-name"],
  "cluster-drain": ["cluster", click("Drain")],
  "cluster-leader": ["cluster", click("Another leader…")],
  users: ["users"],
  user: ["users/web-shop"],
  "users-new": ["users", click("New user")],
  "users-permission": ["users", click("New permission")],
  "users-topic": ["users", click("Change web-shop for shop")],
  vhosts: ["vhosts"],
  vhost: ["vhosts/staging"],
  limits: ["limits"],
  "vhosts-new": ["vhosts", click("New virtual host")],
  policies: ["policies"],
  policy: ["policies/%2F/tenants"],
  "policies-new": ["policies", click("New policy"), fill("Name pattern", "^(orders|analytics)")],
  "policies-change": ["policies", click("Change tenants"), (page) => page.getByLabel("Add a setting").click()],
  definitions: ["definitions"],
  "queues-new": ["queues", click("New queue"), fill("Message TTL", "soon"), add("Add an argument", "x-expire", "1h")],
  "queues-purge": ["queues", click("Purge audit")],
  "queue-overrides": [queue("audit"), click("Override…")],
  "queue-question": [queue("audit"), click("Override…"), fill("Maximum length", "1"), click("Save the overrides")],
  "queue-bind": [queue("archive"), click("New binding"), fill("From exchange", "documents")],
  "queue-delete-message": [
    `${queue("audit")}?look=true`,
    (page) => page.getByLabel("Select message 2", { exact: true }).check(),
    click("Delete selected…"),
  ],
  "no-view": ["stream/super-streams"],
  "queue-move": [queue("orders.dead"), click("Retry or move…")],
};
const late: typeof early = {
  queues: ["queues"],
  "queues-columns": ["queues?name=^(a|o|tenant.00)&regex=true", unfold("Columns"), allColumns],
  "queues-bad-regex": ["queues?name=(orders&regex=true", unfold("from b1")],
  queue: [queue("orders")],
  "queue-stuck": [queue("emails")],
  "queue-long-name": ["queues", click(/^analytics/, "link")],
  "queue-messages": [`${queue("orders.dead")}?look=true`],
  "broker-gone": ["connections", silence],
};

/** sideways names the parts of the page that scroll sideways. A table may, if the user has added columns. */
const sideways = () =>
  [document.documentElement, ...document.querySelectorAll("dialog, .rows, .scroll:not(:has(.extra))")]
    .filter((e) => e.scrollWidth > e.clientWidth)
    .map(
      (e) => `${e.querySelector(":scope > table")?.ariaLabel ?? e.localName} by ${e.scrollWidth - e.clientWidth} px`,
    );

const browser = await open();
const context = await browser.newContext({ reducedMotion: "reduce" });
context.setDefaultTimeout(15_000);
// The files come from the directory, so that a changed page needs no new brokers.
await context.route(/page\.(js|css)$/, (r) => r.fulfill({ path: `../built${new URL(r.request().url()).pathname}` }));
const page = await context.newPage();
await page.addInitScript(() => localStorage.clear());
const sheet = await browser.newPage({ viewport: { width: 2480, height } });

async function shoot(name: string, route: string, steps: Step[]): Promise<void> {
  const signedIn = (await context.cookies()).length > 0;
  await page.goto(`${url}/?${name}#/${route}`); // The query makes the browser load the page anew.
  if (!signedIn) await signIn(page);
  await page.locator("summary", { hasText: "from b1" }).waitFor();
  for (const step of steps) await step(page);
  await setTimeout(500); // Forms look names up after a pause in the typing.
  await page.getByText("Loading…").first().waitFor({ state: "detached" });
  const fullPage = (await page.locator("dialog").count()) === 0;
  const images = { light: "", dark: "" };
  for (const width of widths) {
    await page.setViewportSize({ width, height });
    for (const part of await page.evaluate(sideways)) {
      console.log(`${name} at ${width} px scrolls sideways: ${part}`);
      process.exitCode = 1;
    }
    for (const colorScheme of ["light", "dark"] as const) {
      await page.emulateMedia({ colorScheme });
      const image = await page.screenshot({ fullPage, type: "jpeg", quality: 90 });
      images[colorScheme] += `<img src="data:image/jpeg;base64,${image.toString("base64")}">`;
    }
  }
  const style = "body { background: gray } div { display: flex; gap: 24px; align-items: start; margin-bottom: 24px }";
  await sheet.setContent(`<style>${style}</style><div>${images.light}</div><div>${images.dark}</div>`);
  await sheet.screenshot({ path: `shots/${name}.png`, fullPage: true });
}

async function shootAll(views: typeof early): Promise<void> {
  for (const [name, [route, ...steps]] of Object.entries(views)) {
    if (!new RegExp(process.env.ONLY ?? "").test(name)) continue;
    await shoot(name, route, steps).catch((failure) => {
      console.log(`${name}: ${failure}`);
      process.exitCode = 1;
    });
  }
}

await mkdir("shots", { recursive: true });
await shootAll(early);
const stuck = async () => (await api<Finding[]>("GET", "attention")).some((f) => f.reason === "stuck_consumers");
while (!(await stuck())) await setTimeout(1000);
await shootAll(late);
await browser.close();
console.log(`The sheets are in ${process.cwd()}/shots.`);
