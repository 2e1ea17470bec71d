// Names that clients choose must not mislead the page or its user.
import assert from "node:assert/strict";
import { once } from "node:events";
import { request } from "node:http";
import { test } from "node:test";
import { api, count, declare, open, program, publish, signIn, url } from "./browser";

const options = program ? {} : { skip: "there is no Chromium here" };

test("deleting the reader .. leaves its stream alone", options, async (t) => {
  const browser = await open();
  t.after(() => browser.close());
  t.after(() => api("DELETE", "queues/%2F/dots"));
  await declare("dots", { "x-queue-type": "stream" });
  await publish("dots", "kept");
  // Unlike fetch, request sends a path as it is.
  const put = request(url, { method: "PUT", path: "/api/queues/%2F/dots/offsets/..", auth: "guest:guest" });
  const [answer] = await once(put.end('{"offset":0}'), "response");
  answer.resume();
  const page = await browser.newPage();
  await page.goto(`${url}/#/queues/%2F/dots`);
  await signIn(page);
  await page.getByLabel("Delete the offset of ..").click();
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await page.getByText("Use the command line.").waitFor();
  assert.equal(await count("dots"), 1);
});
