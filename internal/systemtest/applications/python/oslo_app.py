"""An OpenStack service and its client. Each job is a call, a fanout and a cast.

The settings are in the file service.conf of the working directory.
"""

import logging
import sys
from urllib.parse import urlsplit

import oslo_messaging
from oslo_config import cfg

from job_lines import URLS, report, send_all


class Endpoint:
    def echo(self, context: dict, job: str) -> str:
        return job

    def announce(self, context: dict, job: str) -> None:
        report(f"heard {job}")

    def work(self, context: dict, job: str) -> None:
        report(f"done {job}")


def worker(transport: oslo_messaging.Transport) -> None:
    target = oslo_messaging.Target(topic="jobs", server="worker")
    server = oslo_messaging.get_rpc_server(transport, target, [Endpoint()], executor="threading")
    server.start()
    report("ready")
    server.wait()


def sender(transport: oslo_messaging.Transport) -> None:
    client = oslo_messaging.get_rpc_client(transport, oslo_messaging.Target(topic="jobs"), timeout=10)

    def send(job: str) -> None:
        if sys.argv[1] != "caster":
            answer = client.call({}, "echo", job=job)
            assert answer == job, answer
            client.prepare(fanout=True).cast({}, "announce", job=job)
        client.cast({}, "work", job=job)

    send_all(send)


def main() -> None:
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    cfg.CONF(["--config-file", "service.conf"])
    url = "rabbit://" + ",".join(urlsplit(url).netloc for url in URLS) + "/"
    # A caster is a sender that needs no running worker.
    roles = {"worker": worker, "sender": sender, "caster": sender}
    roles[sys.argv[1]](oslo_messaging.get_rpc_transport(cfg.CONF, url))


if __name__ == "__main__":
    main()
