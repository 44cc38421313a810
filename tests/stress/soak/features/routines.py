"""Repeats the actions of clients. During a fault, an action may get no answer, but never a wrong one."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPException

from pyiceberg.exceptions import ServiceUnavailableError

from tests.harness.faults.workload import PROGRESS_SECONDS_MAX
from tests.harness.wire import Closed


class Unavailable(Exception):
    """A server cannot answer yet."""


NO_ANSWER = (Unavailable, OSError, Closed, HTTPException, ServiceUnavailableError)


def answered(action, *arguments):
    """Repeats an action until it gets an answer, and returns its result."""
    deadline = time.monotonic() + PROGRESS_SECONDS_MAX
    while True:
        try:
            return action(*arguments)
        except NO_ANSWER:
            if time.monotonic() > deadline:
                raise
        time.sleep(2)


class Routines:
    """Runs each action in a thread of its own. The file `log` lists the attempts without an answer."""

    def __init__(self, log):
        self.log = log
        self.pool = ThreadPoolExecutor(32)
        self.has_ended = threading.Event()
        self.futures = []

    def every(self, seconds, action, *arguments):
        def repeat():
            while not self.has_ended.wait(seconds):
                try:
                    action(*arguments)
                except NO_ANSWER as error:
                    with self.log.open("a") as log:
                        print(time.strftime("%T"), action.__name__, repr(error), file=log)

        self.futures.append(self.pool.submit(repeat))

    def check(self):
        """Raises the failure of any thread."""
        for future in self.futures:
            if future.done():
                future.result()

    def stop(self):
        self.has_ended.set()
        self.pool.shutdown()
