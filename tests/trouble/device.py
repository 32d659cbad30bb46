"""A disk in memory that can pause or be slow: ext4 on a loop device, on a file that a FUSE server provides.

The trouble lies below the file system, as with a cloud volume. The server is this file, run as a process of its own. SIGSTOP pauses
it, and SIGUSR1 switches between fast and slow. If it is killed, all I/O fails, so no process stays blocked after a broken run.
"""

import contextlib
import errno
import mmap
import os
import signal
import struct
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from launcher import Process

SIZE_BYTES = 1 << 30
SLOW_BYTES_PER_SECOND = 3 << 20
SLOW_LATENCY_SECONDS = 0.005

# From linux/fuse.h.
GETATTR, OPEN, READ, WRITE, RELEASE, FSYNC, FLUSH, INIT, INTERRUPT = 3, 14, 15, 16, 18, 20, 25, 26, 36
BIG_WRITES, MAX_PAGES, DIRECT_IO = 1 << 5, 1 << 22, 1
HEADER_BYTES = WRITE_HEADER_BYTES = 40
TRANSFER_MAX_BYTES = 1 << 20


class Device:
    """Is mounted at `path` until the stack closes."""

    def __init__(self, path: Path, stack: contextlib.ExitStack) -> None:
        image = path.with_suffix(".image")
        image.touch()
        with open("/dev/fuse", "r+b", buffering=0) as fuse:
            options = "fd=0,rootmode=100600,user_id=0,group_id=0"
            subprocess.run(["mount", "-i", "-t", "fuse", "-o", options, "trouble", image], stdin=fuse, check=True)
            self.server = stack.enter_context(Process([sys.executable, __file__], stdin=fuse))
        stack.callback(unmount, image)
        subprocess.run(["mkfs.ext4", "-q", "-T", "largefile", "-E", "nodiscard,lazy_itable_init=0", image], check=True)
        mount(path, stack, "-o", "loop,noatime", str(image))

    def paused(self) -> contextlib.AbstractContextManager[None]:
        return self.between(signal.SIGSTOP, signal.SIGCONT)

    def slow(self) -> contextlib.AbstractContextManager[None]:
        return self.between(signal.SIGUSR1, signal.SIGUSR1)

    @contextlib.contextmanager
    def between(self, first: signal.Signals, last: signal.Signals) -> Iterator[None]:
        self.server.send_signal(first)
        try:
            yield
        finally:
            self.server.send_signal(last)


def mount(path: Path, stack: contextlib.ExitStack, *arguments: str) -> None:
    path.mkdir()
    subprocess.run(["mount", *arguments, path], check=True)
    stack.callback(unmount, path)


def unmount(path: Path) -> None:
    subprocess.run(["umount", "--lazy", path], check=True)


class Server:
    """Serves one request at a time, from the FUSE connection on standard input."""

    def __init__(self) -> None:
        self.content = mmap.mmap(-1, SIZE_BYTES)
        self.is_slow = False
        signal.signal(signal.SIGUSR1, self.switch)

    def switch(self, *_: object) -> None:
        self.is_slow = not self.is_slow

    def run(self) -> None:
        buffer = memoryview(bytearray(2 * TRANSFER_MAX_BYTES))
        while True:
            length = os.readv(0, [buffer])
            _, opcode, unique = struct.unpack_from("=IIQ", buffer)
            if opcode == INTERRUPT:
                continue
            response = self.respond(opcode, buffer[HEADER_BYTES:length])
            error, body = (-errno.ENOSYS, b"") if response is None else (0, response)
            os.writev(0, [struct.pack("=IiQ", 16 + len(body), error, unique), body])

    def respond(self, opcode: int, request: memoryview) -> bytes | None:
        if opcode in (READ, WRITE):
            _, position, size = struct.unpack_from("=QQI", request)
            if self.is_slow:
                time.sleep(SLOW_LATENCY_SECONDS + size / SLOW_BYTES_PER_SECOND)
            if opcode == READ:
                return self.content[position : position + size]
            self.content[position : position + size] = request[WRITE_HEADER_BYTES:]
            return struct.pack("=I4x", size)
        if opcode == INIT:
            return struct.pack("=II4xI4xI4xH34x", 7, 28, BIG_WRITES | MAX_PAGES, TRANSFER_MAX_BYTES, TRANSFER_MAX_BYTES // mmap.PAGESIZE)
        if opcode == GETATTR:
            # The seconds for which they are valid, the inode, the size, the mode and the number of links.
            return struct.pack("=Q8xQQ44xII20x", 3600, 1, SIZE_BYTES, 0o100600, 1)
        if opcode == OPEN:
            return struct.pack("=8xI4x", DIRECT_IO)
        return b"" if opcode in (RELEASE, FSYNC, FLUSH) else None


if __name__ == "__main__":
    try:
        Server().run()
    except OSError as error:
        # The kernel ends the connection after the unmount.
        if error.errno not in (errno.ENODEV, errno.ECONNABORTED):
            raise
