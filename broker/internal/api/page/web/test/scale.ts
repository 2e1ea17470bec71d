// Measures the page against the broker at HTTP_URL, which has many queues and connections. It prints a line of JSON
// for each view, and then keeps the queue list open until the process is stopped.
import { open, signIn, url } from "./browser";

const browser = await open();
const context = await browser.newContext({ viewport: { width: 1280, height: 800 } });
const first = await context.newPage();
await first.goto(url);
await signIn(first);
await first.getByRole("table", { name: "Queues" }).waitFor();
await first.close();

for (const [view, table] of [
  ["connections", "Connections"],
  ["queues", "Queues"],
]) {
  const page = await context.newPage();
  const network = await context.newCDPSession(page);
  await network.send("Network.enable");
  await network.send("Network.setCacheDisabled", { cacheDisabled: true });
  let bytes = 0;
  network.on("Network.loadingFinished", (e) => {
    bytes += e.encodedDataLength;
  });
  const begun = performance.now();
  await page.goto(`${url}/#/${view}`);
  await page.getByRole("table", { name: table }).locator("tbody tr").first().waitFor();
  console.log(JSON.stringify({ view, ms: Math.round(performance.now() - begun), bytes }));
  if (view !== "queues") await page.close();
}
process.on("SIGTERM", () => browser.close());
