"""The lines that the programs exchange with the tests. See ../doc.go."""

import os
import sys
from typing import Callable

URLS = os.environ["AMQP_URLS"].split(",")


def report(line: str) -> None:
    """Prints a line in one write, so that threads and processes don't mix their lines."""
    os.write(1, f"{line}\n".encode())


def is_unfinished(job: str) -> bool:
    return job == "slow" and not os.path.exists("finish")


def send_all(send: Callable[[str], None]) -> None:
    """Sends each job of the standard input. send returns when the broker has confirmed the job."""
    report("ready")
    for line in sys.stdin:
        job = line.strip()
        try:
            send(job)
        except Exception as error:
            report(f"failed {job} {error!r}")
        else:
            report(f"confirmed {job}")
