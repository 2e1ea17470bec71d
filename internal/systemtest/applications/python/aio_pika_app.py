"""A worker and a sender with aio-pika's robust connection. Each job is a broadcast and a message.

The worker hears the broadcasts through an exclusive queue.
"""

import asyncio
import logging
import sys

import aio_pika
from aio_pika.abc import AbstractChannel, AbstractExchange, AbstractIncomingMessage, AbstractQueue

from job_lines import URLS, is_unfinished, report, send_all


async def work(message: AbstractIncomingMessage) -> None:
    async with message.process(requeue=True):
        job = message.body.decode()
        while is_unfinished(job):
            await asyncio.sleep(0.05)
        report(f"done {job}")


async def hear(message: AbstractIncomingMessage) -> None:
    report(f"heard {message.body.decode()}")


async def worker(channel: AbstractChannel, jobs: AbstractQueue, news: AbstractExchange) -> None:
    await channel.set_qos(prefetch_count=10)
    await jobs.consume(work)
    subscription = await channel.declare_queue(exclusive=True)
    await subscription.bind(news)
    await subscription.consume(hear, no_ack=True)
    report("ready")
    await asyncio.Future()


async def sender(channel: AbstractChannel, jobs: AbstractQueue, news: AbstractExchange) -> None:
    async def send(job: str) -> None:
        message = aio_pika.Message(job.encode(), delivery_mode=aio_pika.DeliveryMode.PERSISTENT)
        await news.publish(message, routing_key="", mandatory=False)
        await channel.default_exchange.publish(message, routing_key=jobs.name)

    loop = asyncio.get_running_loop()
    await asyncio.to_thread(send_all, lambda job: asyncio.run_coroutine_threadsafe(send(job), loop).result())


async def main() -> None:
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    async with await aio_pika.connect_robust(URLS[0]) as connection:
        channel = await connection.channel()
        jobs = await channel.declare_queue("jobs", durable=True)
        news = await channel.declare_exchange("news", aio_pika.ExchangeType.FANOUT, durable=True)
        await {"worker": worker, "sender": sender}[sys.argv[1]](channel, jobs, news)


if __name__ == "__main__":
    asyncio.run(main())
