// MQTT's sessions and retained messages on the page.
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { test } from "node:test";
import { api, open, program, signIn, until, url } from "./browser";

const options = program ? {} : { skip: "there is no Chromium here" };

const text = (s: string) => [0, s.length, ...Buffer.from(s)];
const packet = (kind: number, body: number[]) => [kind, body.length, ...body]; // for less than 128 bytes
const retain = (topic: string, value: string) => packet(0x31, [...text(topic), ...Buffer.from(value)]);

/** visit connects with a persistent session of MQTT 3.1.1, sends the packets, and disconnects. */
async function visit(client: string, ...packets: number[][]): Promise<void> {
  const { listeners } = await api<{ listeners: { protocol: string; port: number }[] }>("GET", "overview");
  const port = listeners.find((l) => l.protocol === "mqtt")?.port;
  assert.ok(port, "want a broker with an MQTT listener");
  const socket = connect(port, new URL(url).hostname);
  socket.write(Buffer.from(packet(0x10, [...text("MQTT"), 4, 0, 0, 0, ...text(client)])));
  await once(socket, "data");
  socket.end(Buffer.from([...packets.flat(), ...packet(0xe0, [])]));
  await once(socket, "close");
  await until(
    `${client} is away`,
    async () => (await api<{ node: unknown }>("GET", `mqtt/sessions/%2F/${client}`)).node === null,
  );
}

test("an operator finds a flood of sessions and a wrong retained value, and deletes them", options, async (t) => {
  await Promise.all(Array.from({ length: 12 }, (_, i) => visit(`cam-${i}f`)));
  const subscribe = packet(0x82, [0, 1, ...text("orders/#"), 1]);
  await visit("boiler", subscribe, retain("home/hall/heat", "21"), retain("home/attic/heat", "<b>999</b>"));
  t.after(() => api("DELETE", "mqtt/sessions/%2F/boiler"));
  const browser = await open();
  t.after(() => browser.close());
  const page = await browser.newPage({ viewport: { width: 1366, height: 768 } });
  const button = (name: string) => page.getByRole("button", { name, exact: true });
  const follow = (name: string) => page.getByRole("link", { name, exact: true }).click();
  await page.goto(`${url}/#/devices/sessions/%2F`);
  await signIn(page);
  await button("cam-").click();
  await page.getByText("12 sessions of 13").waitFor();
  await button("Delete these…").click();
  await page.getByText("Selection: stem “cam-”.").waitFor();
  await button("Delete 12 sessions").click();
  await page.getByText("No session matches.").waitFor();
  await button("Client id stem: cam- ✕").click();
  await follow("boiler");
  await page.getByText("orders/#").waitFor();

  await follow("MQTT");
  await follow("Retained messages");
  await follow("home/");
  await follow("home/hall/");
  await button("Show").click();
  assert.equal(await page.locator("dialog pre").textContent(), "21");
  await page.keyboard.press("Escape");
  await follow("All topics");
  await page.getByLabel("Search topics and values").fill("999");
  await page.getByText("<b>999</b>").waitFor();
  await button("Delete…").click();
  await button("Delete 1 retained message").waitFor();
  await visit("boiler", retain("home/attic/heat", "9990"));
  await button("Delete 1 retained message").click();
  await page.getByText("Skipped 1 retained message that changed").waitFor();
  await page.getByLabel("Search topics and values").fill("");
  await page.getByRole("link", { name: "home/" }).waitFor();
  await button("Delete these…").click();
  await button("Delete 2 retained messages").click();
  await page.getByText("No retained message was found.").waitFor();

  await visit("boiler", ...Array.from({ length: 10 }, (_, i) => retain(`line/${i}`, i === 7 ? "215" : "21.5")));
  await button("List all values below").click();
  await button("1 × 215").click();
  await page.getByText("1 retained message", { exact: true }).waitFor();
  await page.getByText("line/7").waitFor();
});
