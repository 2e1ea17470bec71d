// A worker and a sender with the sessions of @cloudamqp/amqp-client, and a heartbeat of 5 s.

import { setTimeout } from "node:timers/promises";
import { AMQPSession } from "@cloudamqp/amqp-client";
import { role, sendAll, urls } from "./lines.js";

const heartbeat = 5;

function connect() {
  return AMQPSession.connect(`${urls[0]}?heartbeat=${heartbeat}`, {
    ondisconnect: (error) => console.log(`failed connection ${error}`),
  });
}

if (role === "idler") {
  // The library gives up after one silent interval. Twenty connections idle for three.
  // They open one after the other, so that their timers don't all fire together.
  console.log("ready");
  for (let i = 0; i < 20; i++) {
    await connect();
    await setTimeout(100);
  }
  await setTimeout(3 * heartbeat * 1000);
  console.log("done idling");
} else {
  const jobs = await (await connect()).queue("jobs", { durable: true });
  if (role === "worker") {
    await jobs.subscribe({ prefetch: 10 }, async (message) => console.log(`done ${message.bodyString()}`));
    console.log("ready");
  } else {
    await sendAll((job) => jobs.publish(job, { deliveryMode: 2 }));
  }
}
