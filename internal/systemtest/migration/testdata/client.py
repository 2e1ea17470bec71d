"""A publisher or consumer that reconnects until its standard input is closed.

    client.py publish URLS EXCHANGE KEY FIRST_ID    prints "confirmed ID"
    client.py consume URLS QUEUE                    prints "received ID FLAGGED KEY"

URLS is a list with commas. A publisher never repeats a message.
"""
import itertools
import sys
import threading

import pika

stopped = threading.Event()


def publish(connection, exchange, key, ids):
    channel = connection.channel()
    channel.confirm_delivery()
    properties = pika.BasicProperties(delivery_mode=2, headers={"tenant": "north"})
    while not stopped.is_set():
        number = next(ids)
        channel.basic_publish(exchange, key, str(number), properties, mandatory=True)
        print("confirmed", number, flush=True)
        connection.sleep(0.05)


def consume(connection, queue):
    channel = connection.channel()
    channel.basic_qos(prefetch_count=20)
    for method, properties, body in channel.consume(queue, inactivity_timeout=0.1):
        if method:
            flagged = method.redelivered or (properties.headers or {}).get("x-redelivered") is True
            print("received", int(body), flagged, method.routing_key, flush=True)
            channel.basic_ack(method.delivery_tag)
        if stopped.is_set():
            channel.cancel()
            return


def main(role, urls, *args):
    threading.Thread(target=lambda: (sys.stdin.read(), stopped.set()), daemon=True).start()
    if role == "publish":
        work, args = publish, (args[0], args[1], itertools.count(int(args[2])))
    else:
        work = consume
    for url in itertools.cycle(urls.split(",")):
        try:
            with pika.BlockingConnection(pika.URLParameters(url)) as connection:
                work(connection, *args)
        except (pika.exceptions.AMQPError, pika.adapters.utils.connection_workflow.AMQPConnectorException, OSError) as error:
            print("reconnecting after", repr(error), file=sys.stderr)
        if stopped.wait(0.2):
            return


main(*sys.argv[1:])
