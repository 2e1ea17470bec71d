"""Tests celery (Debian python3-celery) with three brokers of $MIRRORMQ, one of which is killed.

The worker and the application are connected to the broker that dies. Their reply, event
and control queues are in that broker's memory.
"""

import os
import signal
import socket
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request

import celery

NAME = "smoke-celery-failover"
# How many seconds a call may take after the kill. For comparison, calls that waited for the dead
# broker's queues took 9 to 30 seconds.
PATIENCE = 5

app = celery.Celery("celery_failover", broker=os.environ.get("FAILOVER_URLS"), backend="rpc://")
app.conf.update(
    task_default_queue=NAME,
    task_acks_late=True,
    broker_transport_options={"confirm_publish": True},
    broker_connection_retry_on_startup=True,
)


@app.task
def add(a, b):
    return a + b


def free_ports(n):
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(n)]
    ports = [s.getsockname()[1] for s in sockets]
    for s in sockets:
        s.close()
    return ports


def start_brokers(directory):
    ports = free_ports(9)
    cluster = ",".join(f"b{i + 1}=127.0.0.1:{ports[i]}" for i in range(3))
    brokers = []
    for i in range(3):
        with open(f"{directory}/b{i + 1}.log", "w") as output:
            brokers.append(subprocess.Popen(
                [os.environ["MIRRORMQ"], "serve", "--name", f"b{i + 1}", "--data", f"{directory}/b{i + 1}", "--cluster", cluster,
                 "--amqp", f"127.0.0.1:{ports[3 + i]}", "--http", f"127.0.0.1:{ports[6 + i]}"],
                stdout=output, stderr=subprocess.STDOUT))
    for port in ports[6:]:
        await_ready(port)
    return brokers, [f"amqp://guest:guest@127.0.0.1:{port}" for port in ports[3:6]]


def await_ready(port):
    deadline = time.monotonic() + 30
    while True:
        try:
            urllib.request.urlopen(f"http://127.0.0.1:{port}/readyz", timeout=5).close()
            return
        except (urllib.error.URLError, OSError):
            if time.monotonic() > deadline:
                raise
            time.sleep(0.05)


def call(i):
    """Calls a task, and retries if the connection is lost: celery leaves retries to the application."""
    while True:
        try:
            assert add.delay(i, i).get(timeout=60) == 2 * i
            return
        except OSError:
            app.backend.result_consumer.on_after_fork()  # This makes the result consumer reconnect.


def play(brokers):
    worker = subprocess.Popen(
        [sys.executable, "-m", "celery", "-A", "celery_failover", "worker", "--pool", "solo",
         "--loglevel", "WARNING", "--hostname", NAME + "@localhost"],
        cwd=os.path.dirname(os.path.abspath(__file__)),
        env={**os.environ, "PYTHONDONTWRITEBYTECODE": "1"})
    try:
        call(0)
        brokers[0].kill()
        took = []
        for i in range(20):
            begun = time.monotonic()
            call(i)
            took.append(time.monotonic() - begun)
        answers = app.control.ping(timeout=2)
        assert any(NAME in name for answer in answers for name in answer), answers
        assert max(took) < PATIENCE, took
        return max(took)
    finally:
        worker.send_signal(signal.SIGTERM)
        worker.wait(timeout=30)


def main():
    with tempfile.TemporaryDirectory() as directory:
        brokers, urls = start_brokers(directory)
        try:
            os.environ["FAILOVER_URLS"] = app.conf.broker_url = ";".join(urls)
            print("celery", celery.__version__, "waited %.1f s for a killed broker" % play(brokers))
        finally:
            for broker in brokers:
                broker.kill()
                broker.wait()


if __name__ == "__main__":
    main()
