"""stomp.py (Debian's python3-stomp) in all three versions, against the broker at STOMP_ADDRESS."""
import os
import queue

import stomp


class Frames(stomp.ConnectionListener):
    """Collects the frames that arrive."""

    def __init__(self):
        self.frames = queue.Queue()

    def on_message(self, frame):
        self.frames.put(frame)

    on_error = on_receipt = on_message

    def expect(self, command, body=None):
        frame = self.frames.get(timeout=30)
        assert frame.cmd == command and body in (None, frame.body), f"got {frame}, want {command} {body}"
        return frame


def play(version, connect):
    host, port = os.environ["STOMP_ADDRESS"].rsplit(":", 1)
    connection, got = connect([(host, int(port))]), Frames()
    connection.set_listener("", got)
    connection.connect("guest", "guest", wait=True)
    destination = f"/queue/smoke-stomp-py-{os.getpid()}-{version}"

    def settle(method, frame, **more):
        ids = {"1.0": ["message-id"], "1.1": ["message-id", "subscription"], "1.2": ["ack"]}[version]
        method(*(frame.headers[name] for name in ids), **more)

    odd = "a:b" if version == "1.0" else "a:b\n\\"
    connection.send(destination, b"first\0\xff", headers={"odd": odd, "persistent": "true", "receipt": "sent"})
    got.expect("RECEIPT")
    connection.subscribe(destination, id="s", ack="client", headers={"prefetch-count": 1})
    frame = got.expect("MESSAGE", b"first\0\xff")
    assert frame.headers["odd"] == odd and frame.headers["persistent"] == "true", frame
    if version != "1.0":
        settle(connection.nack, frame)
        frame = got.expect("MESSAGE", b"first\0\xff")
        assert frame.headers["redelivered"] == "true", frame

    aborted, committed = connection.begin(), connection.begin()
    connection.send(destination, "aborted", transaction=aborted)
    connection.send(destination, "request", transaction=committed, headers={"reply-to": "/temp-queue/r"})
    settle(connection.ack, frame, transaction=committed)
    connection.abort(aborted)
    connection.commit(committed)
    frame = got.expect("MESSAGE", b"request")
    settle(connection.ack, frame)
    connection.send(frame.headers["reply-to"], "reply")
    got.expect("MESSAGE", b"reply")

    connection.send("/nowhere/x", "")
    got.expect("ERROR")
    connection.disconnect(receipt="bye")
    got.expect("RECEIPT")


play("1.0", lambda at: stomp.Connection10(at, auto_decode=False))
play("1.1", lambda at: stomp.Connection11(at, auto_decode=False, heartbeats=(5000, 5000)))
# Without vhost, version 1.2 names the host, and neither broker has such a vhost.
play("1.2", lambda at: stomp.Connection12(at, vhost="/", auto_decode=False, heartbeats=(5000, 5000)))
print("stomp.py", ".".join(map(str, stomp.__version__)), "with STOMP 1.0, 1.1 and 1.2")
