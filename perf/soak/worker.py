"""A paced activity in threads of its own, whose failure the main thread collects."""

import itertools
import threading
import time
import traceback


class Failure(Exception):
    """The soak has found a fault."""


class Worker:
    name = ""
    threads = 1
    # From the start of one step to that of the next. Steps that were missed are not made up for.
    period_seconds = 1.0

    def __init__(self) -> None:
        # The steps that have succeeded.
        self.done = 0
        self.failure = ""
        self.numbers = itertools.count()

    def step(self, number: int) -> bool:
        """Returns whether it has succeeded. No two steps have the same number."""
        raise NotImplementedError

    def start(self) -> None:
        for _ in range(self.threads):
            threading.Thread(target=self.repeat, daemon=True).start()

    def repeat(self) -> None:
        try:
            while True:
                due = time.monotonic() + self.period_seconds
                if self.step(next(self.numbers)):
                    self.done += 1
                time.sleep(max(due - time.monotonic(), 0))
        except Failure as failure:
            self.failure = str(failure)
        except Exception:  # noqa: BLE001
            self.failure = traceback.format_exc()

    def check(self) -> None:
        if self.failure:
            raise Failure(f"{self.name}: {self.failure}")
