// Unit tests of the words for a dry run. They need no browser.
import assert from "node:assert/strict";
import { test } from "node:test";
import { covers, type DryRun, describe } from "../src/consequences";

const texts = (path: string, found: Partial<DryRun>) =>
  describe(path, { losses: [], exchanges_deleted: [], rights: [], ...found }).map((c) => c.text);

test("a loss says where the messages go, and how sure its number is", () => {
  const loss = { vhost: "shop", queue: "q", cause: "length_limit", messages: 9, discarded: 2, later: 1 };
  const losses = [
    { ...loss, dead_letters: true, estimated: true },
    { ...loss, cause: "duplicates", unknown: true },
    { ...loss, cause: "deleted", discarded: 0, later: 0, messages: 0 },
  ];
  assert.deepEqual(texts("", { losses }), [
    "The length limit dead-letters about 3 of the 9 messages of queue “q” in “shop”, 1 of them later.",
    "Deduplication may delete messages of queue “q” in “shop”. The broker can't tell how many.",
  ]);
});

test("an exchange is a consequence only if the request doesn't name it", () => {
  const exchanges_deleted = ["x", "y"].map((name) => ({ vhost: "/", name }));
  assert.match(texts("exchanges/%2F/x", { exchanges_deleted }).join(), /^[^,]*“y”[^“]*$/);
  assert.deepEqual(texts("vhosts/%2F", { exchanges_deleted }), []);
});

test("a consent covers a little growth, but nothing new", () => {
  const loss = (messages: number) => ({ text: `${messages}`, messages });
  const right = { text: "a right", messages: 0 };
  assert.ok(covers([loss(100), right], [loss(105), right], 1.1));
  assert.ok(covers([loss(100)], [], 1.1));
  assert.ok(!covers([loss(100)], [loss(120)], 1.1));
  assert.ok(!covers([], [loss(1)], 2));
  assert.ok(!covers([loss(100)], [loss(100), right], 2));
});

test("a consent to dead-letter messages is none to delete them", () => {
  const loss = { vhost: "/", queue: "q", cause: "length_limit", messages: 60, discarded: 50, later: 0 };
  const of = (dead_letters: boolean) =>
    describe("", { losses: [{ ...loss, dead_letters }], exchanges_deleted: [], rights: [] });
  assert.ok(!covers(of(true), of(false), 2));
  assert.ok(covers(of(false), of(true), 1.1));
});
