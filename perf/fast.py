#!/usr/bin/env python3
"""Runs a command beside fast volumes, which model NVMe disks with a journal.

Each is a loop device in memory without a write cache, so a durable write takes about 20 µs. The volumes are mounted at
DIRECTORY/0, DIRECTORY/1 and so on, and {} in the command stands for DIRECTORY. The command has its own network and mount namespaces.

The device copies with the same processors as the broker, so compare subjects with each other, and quote no absolute rate. Needs root.
"""

import argparse
import contextlib
import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from volume import FORMAT, attach


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--count", type=int, default=1, help="the number of volumes (default: 1)")
    parser.add_argument("--gibibytes", type=int, default=8, help="the size of all volumes together, in memory (default: 8)")
    parser.add_argument("--mount-options", default="defaults", help="for example lazytime")
    parser.add_argument("file_system", choices=FORMAT)
    parser.add_argument("command", nargs=argparse.REMAINDER)
    options = parser.parse_args()
    if not options.command or min(options.count, options.gibibytes) < 1:
        parser.error("expected a command, at least one volume and at least 1 GiB")
    # The other scripts' function for this would also hide the broker's variables from the command.
    if not os.environ.pop("FAST_HAS_NAMESPACE", None):
        setup = 'ip link set lo up && echo reno >/proc/sys/net/ipv4/tcp_congestion_control && FAST_HAS_NAMESPACE=1 exec "$@"'
        os.execvp("unshare", ["unshare", "--net", "--mount", "sh", "-c", setup, "sh", sys.executable, *sys.argv])
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        subprocess.check_call(["mount", "-t", "tmpfs", "-o", f"size={options.gibibytes}G", "tmpfs", directory])
        stack.callback(subprocess.check_call, ["umount", "--lazy", directory])
        for number in range(options.count):
            with tempfile.NamedTemporaryFile(dir=directory) as image:
                # A first write to memory can be slower than the journal that the volume is to show.
                image.writelines([bytes(1 << 20)] * ((options.gibibytes << 10) // options.count))
                image.flush()
                device = attach([image.name], options.file_system, directory / str(number), stack, options.mount_options)
            # The setting outlives the device's user, so it is reset before the unmount frees the device.
            cache = Path("/sys/block", Path(device).name, "queue/write_cache")
            stack.callback(cache.write_text, cache.read_text())
            cache.write_text("write through")
        return subprocess.call([word.replace("{}", str(directory)) for word in options.command])


if __name__ == "__main__":
    sys.exit(main())
