// Names that clients choose must not mislead the page or its user.
import assert from "node:assert/strict";
import { test } from "node:test";
import { api, count, declare, open, program, publish, signIn, url } from "./browser";

const options = program ? {} : { skip: "there is no Chromium here" };

test("deleting the reader .. leaves its stream alone", options, async (t) => {
  const browser = await open();
  t.after(() => browser.close());
  t.after(() => api("DELETE", "queues/%2F/dots"));
  await declare("dots", { "x-queue-type": "stream" });
  await publish("dots", "kept");
  await api("PUT", "queues/%2F/dots/offsets?name=..", { offset: 0 });
  const page = await browser.newPage();
  await page.goto(`${url}/#/queues/%2F/dots`);
  await signIn(page);
  await page.getByLabel("Delete the offset of ..").click();
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await page.getByText("Nobody reads this stream.").waitFor();
  assert.equal(await count("dots"), 1);
});

test("a long name with control characters is readable, and hides no column", options, async (t) => {
  const name = `\u202e\u001b${"W".repeat(200)}`;
  const escaped = encodeURIComponent(name);
  const browser = await open();
  t.after(() => browser.close());
  t.after(() => api("DELETE", "queues/%2F/long"));
  t.after(() => api("DELETE", `message-traces/%2F/${escaped}`));
  await declare("long", { "x-queue-type": "stream" });
  await api("PUT", `queues/%2F/long/offsets?name=${escaped}`, { offset: -1 });
  await api("PUT", `message-traces/%2F/${escaped}`, { message_id: name });
  const page = await browser.newPage();
  await page.goto(url);
  await signIn(page);
  await page.getByText("Sign out").waitFor();
  for (const view of ["queues/%2F/long", "events", "traces", `traces/%2F/${escaped}`, `devices?stem=${escaped}`]) {
    await page.goto(`${url}/#/${view}`);
    await page.reload(); // The previous view has the name too.
    await page.getByText("\\u202e\\u001bWWW").first().waitFor();
    for (const width of [360, 1366]) {
      await page.setViewportSize({ width, height: 768 });
      const fits = await page
        .locator("html, .scroll")
        .evaluateAll((all) => all.every((e) => e.scrollWidth <= e.clientWidth));
      assert.ok(fits, `want ${view} to fit into ${width} pixels`);
    }
  }
});
