// The lines that the programs exchange with the tests. See ../doc.go.

import { createInterface } from "node:readline";

export const role = process.argv[2];
export const urls = (process.env.AMQP_URLS ?? "").split(",");

/** Sends each job of the standard input. send resolves when the broker has confirmed the job. */
export async function sendAll(send: (job: string) => Promise<unknown>): Promise<void> {
  console.log("ready");
  for await (const job of createInterface({ input: process.stdin })) {
    try {
      await send(job);
      console.log(`confirmed ${job}`);
    } catch (error) {
      console.log(`failed ${job} ${error}`);
    }
  }
}
