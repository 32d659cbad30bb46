"""Starts brokers and other servers for the Python scripts, and waits for them. Shell scripts use launcher.sh."""

import contextlib
import os
import re
import subprocess
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

# Far more than anything takes, also on a slow machine.
LIMIT_SECONDS = 240

# See environment.sh.
if "TESTS_OWN_ENVIRONMENT" not in os.environ:
    os.environ["TESTS_OWN_ENVIRONMENT"] = "1"
    for inherited in list(os.environ):
        if inherited.startswith(("KAFKA_", "CHRONIK_")) and not inherited.startswith("CHRONIK_TEST_"):
            del os.environ[inherited]


class Process(subprocess.Popen[bytes]):
    """Appends its output to `log`, if there is one. As a context manager, it kills the process on exit."""

    def __init__(self, command: list[Any], log: Path | str = "", **options: Any) -> None:
        self.log = Path(log)
        with open(log, "a") if log else contextlib.nullcontext() as file:
            super().__init__(command, **{"stdin": subprocess.DEVNULL, "stdout": file, "stderr": file, **options})

    def __exit__(self, *_: object) -> None:
        self.stop()

    def stop(self) -> None:
        self.kill()
        self.wait()

    def must_run(self) -> None:
        assert self.poll() is None, f"{self.args!r} has exited with {self.returncode}: {self.log.read_text()[-2000:]}"

    def says(self, pattern: str) -> bool:
        return re.search(pattern, self.log.read_text()) is not None

    def await_ready(self) -> None:
        wait_until(f"{self.log} says that the broker is ready", lambda: self.must_run() or self.says("server ready"))


def broker(binary: str, *flags: str, prefix: Iterable[str] = (), **options: Any) -> Process:
    """`prefix` is a command that runs the broker, such as `nsenter`."""
    return Process([*prefix, binary, "standalone", *flags], **options)


def wait_until(what: str, condition: Callable[[], Any], *ignored: type[Exception]) -> Any:
    """Returns the first true value of the condition. The ignored exceptions count as false."""
    deadline = time.monotonic() + LIMIT_SECONDS
    while time.monotonic() < deadline:
        with contextlib.suppress(*ignored):
            if value := condition():
                return value
        time.sleep(0.1)
    raise AssertionError(f"{what}: not within {LIMIT_SECONDS} s")


def show_logs(folder: Path | str, pattern: str = "*.log") -> None:
    for log in sorted(Path(folder).glob(pattern)):
        print(f"---- {log}", *log.read_text(errors="replace").splitlines()[-25:], sep="\n")
