// Tries the built site in Chromium. `make suite NAME=manual` runs it, and leaves screenshots in dist/manual-shots.
import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { once } from "node:events";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { after, before, test } from "node:test";
import { chromium } from "playwright-core";
import sirv from "sirv";
import { brokenLinks } from "./links.mjs";
import { here, site } from "./places.mjs";

let server, browser, origin;

before(async () => {
  server = createServer(sirv(site)).listen(0, "127.0.0.1");
  await once(server, "listening");
  origin = `http://127.0.0.1:${server.address().port}`;
  browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? execSync("command -v chromium").toString().trim() });
});

after(async () => {
  await browser?.close();
  server.close();
});

// newPage returns a page that fails the test if a script throws, or if it asks another host for anything.
async function newPage(t, width) {
  const page = await browser.newPage({ viewport: { width, height: 850 } });
  page.setDefaultTimeout(120_000);
  const faults = [];
  page.on("pageerror", (error) => faults.push(error.message));
  await page.route(
    (url) => url.origin !== origin,
    (route) => {
      faults.push(route.request().url());
      return route.abort();
    },
  );
  t.after(async () => {
    await page.close();
    assert.deepEqual(faults, []);
  });
  return page;
}

const shoot = (page, name) => page.screenshot({ path: join(`${site}-shots`, `${name}.png`), animations: "disabled" });

async function openSearch(page) {
  await page.goto(origin, { waitUntil: "networkidle" });
  await page.getByRole("button", { name: "Search" }).click();
}

// ask returns the first three hits, named as in questions.txt.
async function ask(page, question) {
  const hits = page.locator("a.result");
  await page.locator("#localsearch-input").fill("");
  await hits.first().waitFor({ state: "detached" });
  await page.locator("#localsearch-input").fill(question);
  await hits.first().waitFor();
  const found = await hits.evaluateAll((all) => all.map((a) => [a.pathname, a.querySelectorAll(".title").length > 1 ? a.hash : ""]));
  return found.slice(0, 3).map(([path, anchor]) => basename(path, ".html") + anchor);
}

for (const [file, want, total] of [
  ["questions.txt", 18, 20],
  ["rabbitmq-questions.txt", 27, 30],
]) {
  test(`one of the first three hits answers ${want} of the ${total} questions in ${file}`, async (t) => {
    const page = await newPage(t, 1280);
    await openSearch(page);
    const questions = [...readFileSync(join(here, file), "utf8").matchAll(/^(\w.*\?) ?(.*)$/gm)];
    assert.equal(questions.length, total);
    let answered = 0;
    for (const [, question, answers] of questions) {
      const hits = await ask(page, question);
      const isAnswered = answers.split(" ").some((answer) => hits.includes(answer));
      if (isAnswered) answered++;
      t.diagnostic(`${isAnswered ? "found " : "MISSED"} ${question} ${hits.join(" ")}`);
    }
    t.diagnostic(`the search answers ${answered} of ${total} questions`);
    assert.ok(answered >= want, `the search answers ${answered} of ${total} questions, want at least ${want}`);
  });
}

for (const width of [1280, 390]) {
  test(`a hit leads to its section, and the pages fit into ${width} pixels`, async (t) => {
    const page = await newPage(t, width);
    await openSearch(page);
    await ask(page, "ack quorums");
    await shoot(page, `${width}-search`);
    await page.locator('a.result[href$="clusters.html#ack-quorums"]').click();
    await page.locator("h2#ack-quorums").waitFor();
    for (const path of ["index", "docs/reference/limits", "docs/reference/loss-cases", "docs/reference/benchmarks"]) {
      await page.goto(`${origin}/${path}.html`);
      await page.locator("main :is(table, img)").first().scrollIntoViewIfNeeded();
      await shoot(page, `${width}-${basename(path)}`);
      assert.ok((await page.evaluate(() => document.documentElement.scrollWidth)) <= width, `${path} should not scroll sideways`);
    }
  });
}

test("the site shows addresses as they are written, and the whole lines of commands", async (t) => {
  const page = await newPage(t, 1280);
  await page.goto(`${origin}/docs/reference/commands.html`);
  assert.ok((await page.locator("td", { hasText: "amqp[s]://USER" }).count()) > 0, "want amqp[s]:// without an emoji");
  for (const path of ["index", "docs/start/first-program", "docs/learn/basics", "docs/learn/reliability"]) {
    await page.goto(`${origin}/${path}.html`);
    await page.locator("pre").first().scrollIntoViewIfNeeded();
    await shoot(page, `code-${basename(path)}`);
    const cut = await page.locator("pre").evaluateAll((all) => all.filter((pre) => pre.scrollWidth > pre.clientWidth).map((pre) => pre.textContent));
    assert.deepEqual(cut, [], `${path} should show its blocks of code without scrolling`);
  }
});

test("the build finds broken links, broken anchors and other hosts", (t) => {
  const directory = mkdtempSync(join(tmpdir(), "manual-"));
  t.after(() => rmSync(directory, { recursive: true }));
  for (const [html, want] of [
    ['<h1 id="a"><a href="./#a"><a href="/mq/index.html"><a href="https://example.org/">', 0],
    ['<a href="gone.html">', 1],
    ['<a class="x" href="#gone">', 1],
    ['<a href="/index.html">', 1],
    ['<img src="https://example.org/a.png">', 1],
  ]) {
    writeFileSync(join(directory, "index.html"), html);
    assert.equal(brokenLinks(directory, "/mq/").length, want, html);
  }
});
