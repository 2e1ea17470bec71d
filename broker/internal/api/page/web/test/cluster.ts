// Starts brokers for a test.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { until } from "./browser";

export const binary = process.env.MIRRORMQ ?? "";

export async function listen(server: Server): Promise<number> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return (server.address() as AddressInfo).port;
}

/** freeAddresses returns different addresses on which nothing listens. */
export async function freeAddresses(n: number): Promise<string[]> {
  const holders = Array.from({ length: n }, () => createServer());
  const ports = await Promise.all(holders.map(listen));
  await Promise.all(holders.map((server) => once(server.close(), "close")));
  return ports.map((port) => `127.0.0.1:${port}`);
}

function serve(flags: Record<string, string | undefined>) {
  const origin = `http://${flags.http}`;
  const args = Object.entries(flags).map(([name, value]) => `--${name}=${value}`);
  const start = () => {
    const child = spawn(binary, ["serve", "--queue-placement=even", ...args], { stdio: "ignore" });
    return { child, ended: once(child, "exit") };
  };
  let running = start();
  const ready = () => until(`${origin} is ready`, async () => (await fetch(`${origin}/readyz`)).ok);
  return {
    origin,
    amqp: flags.amqp ?? "",
    ready,
    kill: () => running.child.kill("SIGKILL") && running.ended,
    freeze: () => running.child.kill("SIGSTOP"),
    thaw: () => running.child.kill("SIGCONT"),
    restart: () => {
      running = start();
      return ready();
    },
  };
}

/** cluster starts three brokers, which end with the test. */
export async function cluster(t: TestContext, more: Record<string, string> = {}) {
  const addresses = await freeAddresses(9);
  const members = [0, 1, 2].map((i) => `b${i + 1}=${addresses[i]}`).join(",");
  const dir = await mkdtemp(join(tmpdir(), "mirrormq-page-"));
  const brokers = [0, 1, 2].map((i) => {
    const flags = {
      name: `b${i + 1}`,
      data: join(dir, String(i)),
      cluster: members,
      backbone: addresses[i],
      amqp: addresses[3 + i],
      http: addresses[6 + i],
    };
    return serve({ ...flags, ...more });
  });
  t.after(async () => {
    await Promise.all(brokers.map((b) => b.kill()));
    await rm(dir, { recursive: true });
  });
  for (const b of brokers) await b.ready();
  return brokers;
}

/** alone starts one broker, which ends with the test. The flags must name its HTTP address. */
export async function alone(t: TestContext, flags: { http: string | undefined } & Record<string, string | undefined>) {
  const data = await mkdtemp(join(tmpdir(), "mirrormq-page-"));
  const broker = serve({ data, amqp: "-", ...flags });
  t.after(async () => {
    await broker.kill();
    await rm(data, { recursive: true });
  });
  await broker.ready();
  return broker;
}
