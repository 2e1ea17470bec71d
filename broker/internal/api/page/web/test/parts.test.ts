// Unit tests that need no browser.
import assert from "node:assert/strict";
import { test } from "node:test";
import { at, Rights } from "../src/api";
import { ceiling } from "../src/chart";
import { change, duration, rate, size } from "../src/format";
import { indent } from "../src/json";
import { link, parse } from "../src/route";
import type { Broker, Cluster, Health, Node } from "../src/types";
import { hasMajority, placement, replicas, stateOf, symptom, upgrade } from "../src/views/cluster";
import { bytesOf, deathOf, hex } from "../src/views/messages";
import { rates } from "../src/views/queue";

test("names survive URL encoding", () => {
  for (const name of ["/", "a b", "50%", "ä/..?#&", "<b>"]) {
    assert.deepEqual(parse(link(["queues", name, name], { name })).path, ["queues", name, name]);
    assert.equal(parse(link(["queues"], { name })).query.get("name"), name);
  }
  assert.equal(at`queues/${"/"}/${"a/b"}/messages`, "queues/%2F/a%2Fb/messages");
  assert.deepEqual(parse("#/queues/%zz").path, ["queues", "%zz"]);
});

test("numbers are formatted readably", () => {
  assert.deepEqual([0, 999, 1500, 90_000, 3 * 3600_000, 50 * 86_400_000].map(duration), [
    "0 ms",
    "999 ms",
    "1.5 s",
    "1.5 min",
    "3 h",
    "50 d",
  ]);
  assert.deepEqual([0, 999, 1536, 5 * 2 ** 30].map(size), ["0 B", "999 B", "1.5 KiB", "5.0 GiB"]);
  assert.deepEqual(
    [rate(undefined), rate(0), rate(0.25), rate(120), change(-3), change(3)],
    ["–", "0/s", "0.3/s", "120/s", "−3.0/s", "+3.0/s"],
  );
  assert.deepEqual([0, 1, 3, 7, 11, 100, 101].map(ceiling), [1, 1, 5, 10, 20, 100, 200]);
});

test("only permitted actions are offered", () => {
  const user = { name: "u", tags: ["management"] };
  const rights = new Rights(user, [{ vhost: "/", configure: "", write: ".*", read: "^orders" }]);
  assert.equal(rights.may("read", "/", "orders.new"), true);
  assert.equal(rights.may("read", "/", "mail"), false);
  assert.equal(rights.may("configure", "/", "orders"), false);
  assert.equal(rights.may("write", "other", "orders"), false);
  assert.equal(rights.monitors, false);
});

test("a counter reset gives no negative rate", () => {
  const samples = [5, 2, 30, 10].map((sample, i) => ({ sample, timestamp: 40_000 - i * 10_000 }));
  assert.deepEqual(rates({ rate: 0, samples }), [
    [20_000, 2],
    [30_000, 0],
    [40_000, 0.3],
  ]);
});

test("bodies are shown as they are", () => {
  const bytes = bytesOf({ payload: "AP9B", payload_encoding: "base64" });
  assert.equal(hex(bytes), `000000  ${"00 ff 41".padEnd(47)}  ..A`);
  assert.equal(deathOf({ "x-death": [{ queue: "q", reason: "expired" }] }), "expired in q");
  assert.equal(deathOf({ "x-death": "somebody's own" }), "");
});

test("a broker's state says what to do", () => {
  const broker: Broker = {
    name: "b2",
    running: true,
    since: "",
    copies: 3,
    copies_ahead: 3,
    leads: 1,
    may_stop: false,
  };
  assert.equal(stateOf(broker)[0], "running");
  assert.match(stateOf({ ...broker, running: false })[2], /Start it again/);
  assert.match(stateOf({ ...broker, running: false, other_cluster: true })[2], /two clusters/);
  assert.match(stateOf({ ...broker, alarm: "low on disk" })[2], /purge queues/);
  assert.match(
    stateOf({ ...broker, state: "draining", copies_ahead: 0 })[2],
    /3 replicas and 1 leader are still to move. Don't stop it yet/,
  );
  const empty: Broker = { ...broker, state: "draining", copies: 0, copies_ahead: 0, leads: 0 };
  assert.match(stateOf(empty)[2], /Don't stop it yet: too many of the others are drained/);
  assert.match(stateOf({ ...empty, may_stop: true })[2], /may be stopped/);
});

test("a broker that is not well shows its state, its cause and both figures", () => {
  const health: Health = { state: "sick", cause: "disk", own_ms: 200.4, others_ms: 0.412 };
  const broker = { name: "b2", running: true, state: "active", health } as Broker;
  assert.equal(stateOf(broker)[0], "sick");
  assert.equal(symptom(health), "A sync of its disk took 200 ms, against 0.41 ms at the other brokers.");
  const stalled: Health = { state: "stalled", cause: "lag", own_ms: 12_000, others_ms: 0 };
  assert.equal(stateOf({ ...broker, state: "draining", health: stalled })[0], "stalled");
  assert.equal(symptom(stalled), "It lacked a change of the topology for 12 s.");
});

test("the alarm of a broker that sits out blocks only its own publishers", () => {
  const health: Health = { state: "sick", cause: "disk", own_ms: 200, others_ms: 1 };
  const broker = { running: true, alarm: "low on memory", health } as Broker;
  assert.match(stateOf(broker)[2], /^Publishers wait/);
  assert.match(stateOf({ ...broker, health: { ...health, sits_out: true } })[2], /^Only its own publishers wait/);
});

test("a standby has all groups, and counts for no majority", () => {
  const active = { state: "active", running: true, copies: 3, copies_ahead: 2 } as Broker;
  const down = { ...active, running: false };
  const standby: Broker = { ...active, state: "standby", copies: 0, copies_ahead: 0 };
  assert.equal(replicas(active), "3 queue groups, 2 in the end");
  assert.equal(replicas(standby), "all queue groups");
  assert.equal(hasMajority([active, active, down, standby]), true);
  assert.equal(hasMajority([active, down, standby]), false);
});

test("queues apart from their vhost are noticed", () => {
  const even = { brokers: [{ running: true }], moves_left: 0 } as Cluster;
  const grown = { ...even, queues_to_spread: 12 };
  assert.equal(placement(even), "");
  assert.match(placement(grown), /12 queues .* mirrormq move queues/);
  assert.equal(placement({ ...grown, moves_left: 1 }), "");
  assert.equal(placement({ ...grown, spreading: true }), "The queues are being placed anew.");
  const down = [{ running: false } as Broker];
  assert.match(placement({ ...grown, spreading: true, brokers: down }), /all brokers are up/);
});

test("an upgrade is noticed", () => {
  const node = (name: string, version?: string) => ({ name, version }) as Node;
  assert.equal(upgrade([node("b1", "0.2.0"), node("b2", "0.2.0"), node("b3")]), "");
  assert.match(
    upgrade([node("b1", "0.2.0"), node("b2", "0.1.0"), node("b3", "0.2.0")]),
    /b1, b3 with 0.2.0; b2 with 0.1.0/,
  );
});

test("indenting JSON preserves its values", () => {
  const text = '{"big":12345678901234567890,"f":1.0,"a":[1, {"b,}": "\\"x\\""}],"e":{},"l":[ ],"n":null}';
  const shown = indent(text) ?? "";
  assert.deepEqual(JSON.parse(shown), JSON.parse(text));
  assert.ok(
    shown.includes('"big": 12345678901234567890,\n  "f": 1.0,') && shown.includes('"e": {},\n  "l": [],'),
    shown,
  );
  assert.equal(indent("{nope"), undefined);
  assert.equal(indent("12"), "12");
});
