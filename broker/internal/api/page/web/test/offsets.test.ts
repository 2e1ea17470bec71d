// A stream's stored offsets on the page, and the cut of its head.
import assert from "node:assert/strict";
import { test } from "node:test";
import { api, open, program, publish, signIn, url } from "./browser";

const options = program ? {} : { skip: "there is no Chromium here" };

test("an operator sets an offset, cuts a stream after a preview, and deletes the offset", options, async (t) => {
  const browser = await open();
  t.after(() => browser.close());
  t.after(() => api("DELETE", "queues/%2F/ledger"));
  await api("PUT", "queues/%2F/ledger", { arguments: { "x-queue-type": "stream" } });
  await publish("ledger", "0", "1", "2", "3", "4");
  await api("PUT", "queues/%2F/ledger/offsets?name=%3Cb%3E%2Fbilling", { offset: 3 });
  const page = await browser.newPage({ viewport: { width: 1366, height: 768 } });
  const button = (name: string) => page.getByRole("button", { name, exact: true });
  const row = (name: string | RegExp) => page.getByRole("row", { name }).waitFor();
  await page.goto(`${url}/#/queues/%2F/ledger`);
  await signIn(page);
  await row(/<b>\/billing absent .* 3 1 /);

  await button("Set the offset of <b>/billing").click();
  await page.getByLabel("Last handled offset").fill("0");
  await button("Set the offset").click();
  await row(/<b>\/billing absent .* 0 4 /);

  await button("Cut off old messages…").click();
  await page.getByLabel("First offset that stays").fill("3");
  await button("Preview").click();
  await row("<b>/billing its stored offset 2");
  assert.match(await page.getByRole("dialog").innerText(), /deletes 3 messages/);
  await button("Delete the messages").click();
  await row(/<b>\/billing absent .* 0 2 .*missed 2/);

  await button("Delete the offset of <b>/billing").click();
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await page.getByText("Nobody reads this stream.").waitFor();
});
