"""A Celery worker and its client. Each job is a command of the remote control, and a task."""

import os
import sys
import time

from celery import Celery, signals
from celery.worker.control import control_command

from job_lines import URLS, is_unfinished, report, send_all

app = Celery("jobs", broker=URLS)
app.conf.update(
    task_default_queue="jobs",
    task_default_queue_type=os.environ["QUEUE_TYPE"],
    task_default_exchange_type="topic",
    task_acks_late=True,
    broker_transport_options={"confirm_publish": True},
)


@app.task(name="work")
def work(job: str) -> None:
    while is_unfinished(job):
        time.sleep(0.05)
    report(f"done {job}")


@control_command()
def announce(state: object, job: str) -> None:
    report(f"heard {job}")


@signals.worker_ready.connect
def on_ready(**details: object) -> None:
    report("ready")


def send(job: str) -> None:
    app.control.broadcast("announce", arguments={"job": job})
    work.delay(job)


if __name__ == "__main__":
    if sys.argv[1] == "worker":
        app.worker_main(["--quiet", "worker", "--concurrency", "3", "--loglevel", "WARNING"])
    else:
        send_all(send)
