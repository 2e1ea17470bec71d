// A stream on the page: its form, its figures and its messages.
import assert from "node:assert/strict";
import { test } from "node:test";
import { api, declare, open, program, publish, signIn, url } from "./browser";

const options = program ? {} : { skip: "there is no Chromium here" };

test("an operator creates a stream, and reads it from an offset or a time", options, async (t) => {
  const browser = await open();
  t.after(() => browser.close());
  t.after(() => api("DELETE", "queues/%2F/events"));
  const page = await browser.newPage({ viewport: { width: 1280, height: 800 } });
  const button = (name: string) => page.getByRole("button", { name, exact: true });
  await page.goto(`${url}/#/queues`);
  await signIn(page);
  await button("New queue").first().click();
  const form = page.getByRole("dialog");
  await form.getByLabel("Name", { exact: true }).fill("events");
  await form.getByLabel("Type").selectOption("stream");
  await form.getByLabel("Maximum age").first().fill("7D");
  await button("Create the queue").click();
  await form.waitFor({ state: "hidden" });
  await publish("events", "zero", "one", "two");

  await page.goto(`${url}/#/queues/%2F/events`);
  await page.getByText("up to an age of 7D").waitFor();
  await page.getByLabel("From offset").fill("1");
  await button("Look at messages").click();
  await page.getByText("offset 2", { exact: true }).waitFor();
  assert.deepEqual(await page.locator(".messages .excerpt").allTextContents(), ["one", "two"]);
  assert.equal(await button("Purge").or(button("Retry or move…")).count(), 0);
  await page.getByLabel("From time").fill("2999-01-01T00:00");
  await button("Look again").click();
  await page.getByText("The stream has no message from there on.").waitFor();
});

test("the page names a reader that retention has overtaken, and offers no purge", options, async (t) => {
  const browser = await open();
  t.after(() => browser.close());
  t.after(() => api("DELETE", "queues/%2F/brief"));
  await declare("brief", { "x-queue-type": "stream", "x-max-length-bytes": 1, "x-stream-max-segment-size-bytes": 1 });
  await publish("brief", "zero");
  await api("PUT", "queues/%2F/brief/offsets?name=%3Cb%3Eaudit", { offset: 0 });
  await publish("brief", "one", "two", "three");
  const page = await browser.newPage({ viewport: { width: 1366, height: 768 } });
  await page.goto(`${url}/#/queues?name=brief`);
  await signIn(page);
  await page.getByText("The reader <b>audit is 1 message behind, and has missed 2 more.").waitFor();
  const row = page.getByRole("row", { name: /brief\s*stream.*1 retained/ });
  await row.waitFor();
  assert.equal(await row.getByRole("button").count(), 0);

  await row.getByRole("link", { name: "brief" }).click();
  await page.getByText("First offset 3, last offset 3").waitFor();
  await page.getByRole("row", { name: /<b>audit absent .* missed 2/ }).waitFor();
});
