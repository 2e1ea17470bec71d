"""Qpid Proton (Debian's python3-qpid-proton), which speaks AMQP 1.0, against the broker at AMQP_URL."""
import os

import proton
from proton import Delivery, Message
from proton.utils import BlockingConnection, LinkDetached

# Small frames make the broker split a large message.
connection = BlockingConnection(os.environ["AMQP_URL"], timeout=30, allowed_mechs="PLAIN", max_frame_size=4096, heartbeat=2)
address = f"/queue/smoke-proton-{os.getpid()}"  # An address of version 1 declares its queue.
sender = connection.create_sender(address)
sender.send(Message(body="text", subject="s", properties={"n": 1}, durable=True))
receiver = connection.create_receiver(address, credit=0)
first = receiver.receive()
assert (first.body, first.subject, first.properties, first.first_acquirer) == ("text", "s", {"n": 1}, True), first
receiver.release(delivered=False)
again = receiver.receive()
assert (again.body, again.first_acquirer) == ("text", False), again
receiver.accept()

large = bytes(range(256)) * 2000
for body in [{"key": [1, 2]}, large]:
    sender.send(Message(body=body))
receiver.link.drain(10)
connection.wait(lambda: not receiver.link.draining() and receiver.fetcher.has_message == 2, msg="draining")
assert receiver.link.credit == 0, receiver.link.credit
for body in [{"key": [1, 2]}, large]:
    assert receiver.fetcher.pop().body == body
    receiver.accept()
receiver.close()

nowhere = connection.create_sender("/exchanges/amq.direct/smoke-none")
assert nowhere.send(Message(body="lost"), error_states=[]).remote_state == Delivery.RELEASED
try:
    connection.create_sender("/queues/smoke-none").send(Message(body="lost"))
    raise AssertionError("a missing queue has taken a message")
except LinkDetached as refusal:
    assert refusal.condition == "amqp:not-found", refusal
connection.close()
print("proton", ".".join(map(str, proton.VERSION)))
