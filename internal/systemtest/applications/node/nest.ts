// A NestJS microservice and its client. Each job is a request, with a direct reply, and an event.

import "reflect-metadata";
import { strictEqual } from "node:assert";
import { Controller, Module } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import {
  ClientProxyFactory,
  Ctx,
  EventPattern,
  MessagePattern,
  Payload,
  RmqContext,
  type RmqOptions,
  Transport,
} from "@nestjs/microservices";
import { lastValueFrom, timeout } from "rxjs";
import { role, sendAll, urls } from "./lines.js";

@Controller()
class JobsController {
  @MessagePattern("echo")
  echo(@Payload() job: string, @Ctx() context: RmqContext): string {
    context.getChannelRef().ack(context.getMessage());
    return job;
  }

  @EventPattern<string>("work")
  work(@Payload() job: string, @Ctx() context: RmqContext): void {
    console.log(`done ${job}`);
    context.getChannelRef().ack(context.getMessage());
  }
}

@Module({ controllers: [JobsController] })
class JobsModule {}

const options = { urls, queue: "jobs", queueOptions: { durable: true }, persistent: true };

if (role === "worker") {
  const service = await NestFactory.createMicroservice<RmqOptions>(JobsModule, {
    transport: Transport.RMQ,
    options: { ...options, noAck: false, prefetchCount: 10 },
  });
  await service.listen();
  console.log("ready");
} else {
  const client = ClientProxyFactory.create({ transport: Transport.RMQ, options });
  await client.connect();
  await sendAll(async (job) => {
    strictEqual(await lastValueFrom(client.send<string>("echo", job).pipe(timeout(10_000))), job);
    await lastValueFrom(client.emit("work", job), { defaultValue: undefined });
  });
}
