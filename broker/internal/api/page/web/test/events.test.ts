// The history of changes on the page.
import assert from "node:assert/strict";
import { test } from "node:test";
import { api, open, program, signIn, url } from "./browser";

const options = program ? {} : { skip: "there is no Chromium here" };

test("an operator finds out who deleted a queue, and sees it come back", options, async (t) => {
  const name = "<b>invoices";
  const path = `queues/%2F/${encodeURIComponent(name)}`;
  const browser = await open();
  t.after(() => browser.close());
  t.after(() => api("DELETE", path));
  await api("PUT", path, { durable: true });
  await api("DELETE", path);
  const page = await browser.newPage({ viewport: { width: 1366, height: 768 } });
  await page.goto(`${url}/#/${path}`);
  await signIn(page);
  await page.getByRole("link", { name: "See who deleted it" }).click();
  const row = await page.getByRole("row").filter({ hasText: "queue.deleted" }).innerText();
  assert.match(row, /<b>invoices.*guest.*127\.0\.0\.1:\d+.*HTTP/s);

  await page.getByLabel("Search the events").fill("invoices quorum");
  await page.getByText("No event has all these words.").waitFor();
  await api("PUT", path, { durable: true, arguments: { "x-queue-type": "quorum" } });
  await page.getByRole("row").filter({ hasText: "queue.created" }).waitFor();
});
