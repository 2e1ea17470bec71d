// Starts the image in the first argument with Testcontainers' module for RabbitMQ, and passes a message through it.
import assert from "node:assert/strict";
import { RabbitMQContainer } from "@testcontainers/rabbitmq";
import amqp from "amqplib";

const container = await new RabbitMQContainer(process.argv[2]).start();
try {
  const connection = await amqp.connect(container.getAmqpUrl());
  const channel = await connection.createConfirmChannel();
  await channel.assertQueue("orders");
  channel.sendToQueue("orders", Buffer.from("first"));
  await channel.waitForConfirms();
  const message = await channel.get("orders", { noAck: true });
  assert.equal(message.content.toString(), "first");
  await connection.close();
} finally {
  await container.stop();
}
