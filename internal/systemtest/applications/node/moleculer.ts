// Two nodes of Moleculer with its transport for AMQP 1.0. Each job is a call, and the answer counts as
// its confirm: the transport hides the broker's outcomes.

import moleculer, { type Context } from "moleculer";
import { role, sendAll, urls } from "./lines.js";

const broker = new moleculer.ServiceBroker({
  nodeID: role,
  requestTimeout: 5000,
  transporter: {
    type: "AMQP10",
    options: { url: urls[0].replace("amqp:", "amqp10:"), topicPrefix: "/topic/" },
  },
});

if (role === "worker") {
  broker.createService({
    name: "jobs",
    actions: { work: (context: Context<{ job: string }>) => console.log(`done ${context.params.job}`) },
  });
  await broker.start();
  console.log("ready");
} else {
  await broker.start();
  await broker.waitForServices("jobs");
  await sendAll((job) => broker.call("jobs.work", { job }));
}
