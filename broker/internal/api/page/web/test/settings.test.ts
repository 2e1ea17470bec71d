// Unit tests of the forms for tables. They need no browser.
import assert from "node:assert/strict";
import { test } from "node:test";
import { parse, stringify } from "../src/json";
import { nearest, type Setting } from "../src/settings/catalogue";
import { blank, entriesOf, read, tableOf } from "../src/settings/entry";
import { overruled } from "../src/settings/overruled";
import { ageOf, amountOf, amountText } from "../src/settings/units";
import type { Table } from "../src/types";

const setting = (name: string, kind: Setting["kind"], more = {}): Setting => ({
  name,
  kind,
  title: name,
  help: "",
  ...more,
});
const ttl = setting("x-message-ttl", "milliseconds", { min: 1, max: 86_400_000 });
const length = setting("x-max-length", "count");
const exchange = setting("x-dead-letter-exchange", "exchange");
const known = [ttl, length, exchange];

test("times and sizes take units", () => {
  const times = { "250": 250n, "1m": 60_000n, " 1 MIN ": 60_000n, "1h30m": 5_400_000n, "1.1s": 1100n, "-1": -1n };
  for (const [text, n] of Object.entries(times)) assert.equal(amountOf(text, "milliseconds"), n, text);
  const sizes = { "4096": 4096n, "10 MB": 10_000_000n, "1.5KiB": 1536n, "64k": 65_536n };
  for (const [text, n] of Object.entries(sizes)) assert.equal(amountOf(text, "bytes"), n, text);
  for (const text of ["", "-", "m", "1x", "1h30", "1,5s", "0.5", "1 2", "1e3", "s1", "1s!"]) {
    assert.throws(() => amountOf(text, "milliseconds"), /Enter a time/, text);
  }
  assert.throws(() => amountOf("1 MB 1 kB", "bytes"), /Enter a size/);
  assert.throws(() => amountOf("10k", "count"), /Enter a whole number/);
});

test("an amount is shown without rounding", () => {
  assert.equal(amountText(60_000n, "milliseconds"), "1 min");
  assert.equal(amountText(10_000_000n, "bytes"), "10 MB");
  for (const measure of ["milliseconds", "bytes", "count"] as const) {
    for (const n of [0n, -1n, 1n, 1500n, 90_000n, 60_001n, 2n ** 40n, 2n ** 63n - 1n]) {
      assert.equal(amountOf(amountText(n, measure), measure), n, `${n} ${measure}`);
    }
  }
});

test("values are checked against their setting", () => {
  const typed = (s: Setting, text: string) => read({ ...blank(s.name, s), text }, s);
  assert.equal(typed(ttl, " "), undefined);
  assert.throws(() => typed(ttl, "0"), /minimum is 1 ms/);
  assert.throws(() => typed(ttl, "25h"), /maximum is 1 d/);
  assert.equal(stringify(typed(length, "9223372036854775807")), "9223372036854775807");
  assert.throws(() => typed(length, "9223372036854775808"), /64 bits/);
  assert.equal(typed(exchange, "amq.default"), "");
  for (const text of ["", "0x10", "007", "1e999", "1,5"]) {
    assert.throws(() => read({ ...blank("n"), type: "number", text }), /Enter a number/, text);
  }
});

test("a decimal and a double keep their digits", () => {
  const text = '{"properties":{"headers":{"price":1.50,"ratio":1.0,"zero":-0.0}}}';
  assert.equal(stringify(parse(text)), text);
});

test("a table that is not edited comes back unchanged", () => {
  const table = [
    '{"x-max-length":9223372036854775807,"x-message-ttl":0,"x-dead-letter-exchange":"","":"a\\nb",',
    '"__proto__":{"l":[-9007199254740993,1.5,1e+21,"12345678901234567890",null,false,[],{}]},"q":"\\":1"}',
  ].join("");
  const policy = parse(`{"priority":9007199254740993,"definition":${table}}`) as { priority: 0; definition: Table };
  assert.equal(stringify(tableOf(entriesOf(policy.definition), known)), table);
  assert.equal(typeof policy.priority, "number", "numbers outside of tables stay numbers");
  assert.deepEqual(tableOf(entriesOf({ "x-max-length": "5" }), known), { "x-max-length": "5" });
});

test("a misspelt name finds the setting that was meant", () => {
  for (const name of ["x-mesage-ttl", "message_ttl", "X-Message-TLL", "ttl"]) assert.equal(nearest(name, known), ttl);
  assert.equal(nearest("x-max-lenght", known), length);
  for (const name of ["x-owner", "a", ""]) assert.equal(nearest(name, known), undefined, name);
});

test("of an argument and a policy, the smaller number wins, and otherwise the argument", () => {
  const cases: [own: unknown, set: unknown, loser: string][] = [
    [1000, 50_000, "limit"],
    [1000, 10, "x-limit"],
    [-1, 10, "x-limit"],
    [10, -1, "limit"],
    ["2", "1", "limit"],
    [5, 5, ""],
    [undefined, 5, ""],
  ];
  for (const [own, set, loser] of cases) {
    const q = { arguments: { "x-limit": own }, effective_policy_definition: { limit: set } };
    assert.equal(["x-limit", "limit"].filter((name) => overruled(q, name)).join(), loser, `${own} and ${set}`);
    assert.equal(overruled({ ...q, type: "stream" }, "x-limit"), loser !== "", `${own} and ${set} in a stream`);
  }
});

test("the broker tells whose overflow wins", () => {
  const q = { arguments: { "x-overflow": "drop-head" }, effective_policy_definition: { overflow: "reject-publish" } };
  assert.equal(overruled(q, "x-overflow"), false);
  assert.equal(overruled({ ...q, overflow_by_policy: true }, "x-overflow"), true);
});

test("an override overrules an argument and a policy, unless they have its value", () => {
  const q = { arguments: { "x-limit": 5 }, effective_policy_definition: { limit: 9 }, overrides: { limit: 9 } };
  assert.deepEqual([overruled(q, "x-limit"), overruled(q, "limit")], [true, false]);
});

test("a stream's maximum age takes any time of whole seconds", () => {
  const ages = { "7d": "7D", "7 days": "7D", "7D": "7D", "1M": "1M", "1m": "1m", "1h30m": "90m", "2Y": "2Y" };
  for (const [text, age] of Object.entries(ages)) assert.equal(ageOf(text), age, text);
  for (const text of ["7", "0s", "-1d", "1500ms", "1 M", "soon"]) assert.throws(() => ageOf(text), Error, text);
});
