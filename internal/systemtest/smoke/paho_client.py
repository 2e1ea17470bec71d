"""Paho (Debian's python3-paho-mqtt) with MQTT 3.1.1 and 5, at MQTT_ADDRESS and at WEB_MQTT_ADDRESS."""
import os
import queue
import socket

import paho.mqtt
import paho.mqtt.client as mqtt
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties


def properties(packet, **values):
    result = Properties(packet)
    for name, value in values.items():
        setattr(result, name, value)
    return result


class Device:
    """A connected client with a persistent session."""

    def __init__(self, name, version, transport, will=None):
        old = version < mqtt.MQTTv5
        self.client = c = mqtt.Client(name, False if old else None, protocol=version, transport=transport, reconnect_on_failure=False)
        self.answers, self.messages = queue.Queue(), queue.Queue()
        c.on_connect = c.on_subscribe = lambda _client, _data, *answer: self.answers.put(answer)
        c.on_message = lambda _client, _data, message: self.messages.put(message)
        c.ws_set_options("/ws")
        if will:
            c.will_set(will, "gone", qos=1)
        host, port = os.environ["MQTT_ADDRESS" if transport == "tcp" else "WEB_MQTT_ADDRESS"].rsplit(":", 1)
        persistent = {} if old else {"clean_start": False, "properties": properties(PacketTypes.CONNECT, SessionExpiryInterval=60)}
        c.connect(host, int(port), **persistent)
        c.loop_start()
        flags, result, *_ = self.answers.get(timeout=30)
        assert result == 0, f"the login got {result}"
        self.resumed = flags["session present"]

    def subscribe(self, topic):
        self.client.subscribe(topic, qos=2)
        self.answers.get(timeout=30)

    def publish(self, *message, **more):
        sent = self.client.publish(*message, **more)
        sent.wait_for_publish(30)
        assert sent.is_published(), f"no answer to {message[0]}"

    def expect(self, *want):
        message = self.messages.get(timeout=30)
        got = message.topic, message.payload, message.qos
        assert got == want, f"got {got!r:.200}, want {want!r:.200}"
        return message

    def leave(self):
        self.client.disconnect()
        self.client.loop_stop()


def play(version, transport):
    root = f"smoke-paho-{os.getpid()}-{version}-{transport}"
    sensor, reader = Device(root + "-sensor", version, transport, will=root + "/will"), Device(root, version, transport)
    assert not reader.resumed, "a new session is present"
    reader.subscribe(root + "/#")
    reader.leave()
    large = bytes(range(256)) * 1000
    sensor.publish(root + "/away", large, 2)
    reader = Device(root, version, transport)
    assert reader.resumed, "the session is lost"
    reader.expect(root + "/away", large, 2)

    for qos in range(3):
        sensor.publish(root + "/grüße", b"\0\xff", qos)
        reader.expect(root + "/grüße", b"\0\xff", qos)
    if version == mqtt.MQTTv5:
        sent = properties(PacketTypes.PUBLISH, ResponseTopic="a/b", CorrelationData=b"\xff", UserProperty=[("k", "1"), ("k", "2")])
        sensor.publish(root + "/request", b"?", 1, properties=sent)
        got = reader.expect(root + "/request", b"?", 1).properties
        assert got.json() == sent.json(), f"got {got}, want {sent}"

    link = sensor.client.socket()
    getattr(link, "_socket", link).shutdown(socket.SHUT_RDWR)  # A WebSocket wraps its socket.
    reader.expect(root + "/will", b"gone", 1)
    reader.leave()


for version in mqtt.MQTTv311, mqtt.MQTTv5:
    for transport in "tcp", "websockets":
        play(version, transport)
print("Paho", paho.mqtt.__version__, "with MQTT 3.1.1 and 5, over TCP and WebSocket")
