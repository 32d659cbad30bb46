"""A loop device with a journalled file system and capped I/O, like a cloud volume."""

import contextlib
import os
import subprocess
import tempfile
from pathlib import Path

# Only the root group of cgroup v1 also throttles writeback and the journal.
THROTTLE = Path("/sys/fs/cgroup/blkio")
FORMAT = {"xfs": "mkfs.xfs -qK", "ext4": "mkfs.ext4 -q -j -E nodiscard,lazy_itable_init=0,lazy_journal_init=0"}
# Otherwise Kafka would write gigabytes to the page cache before the cap slows it down.
DIRTY_MAX_BYTES = 128 << 20


def attach(image: list[str], file_system: str, path: Path, stack: contextlib.ExitStack, mount_options: str = "defaults") -> str:
    """Formats a loop device, mounts it until the stack closes, and returns its path. `image` are the arguments of losetup."""
    device = subprocess.check_output(["losetup", "--find", "--show", *image], text=True).strip()
    try:
        subprocess.check_call([*FORMAT[file_system].split(), device])
        subprocess.check_call(["mount", "--mkdir", "-o", mount_options, device, path])
    finally:
        # The kernel defers this until the unmount.
        subprocess.check_call(["losetup", "--detach", device])
    stack.callback(subprocess.check_call, ["umount", "--lazy", path])
    return device


class Volume:
    """Is mounted at `path` until the stack closes."""

    def __init__(self, path: Path, file_system: str, stack: contextlib.ExitStack, gibibytes: int = 10) -> None:
        with tempfile.NamedTemporaryFile(dir=path.parent) as image:
            os.posix_fallocate(image.fileno(), 0, gibibytes << 30)
            attach(["--direct-io=on", image.name], file_system, path, stack)
        self.number = f"{os.major(path.stat().st_dev)}:{os.minor(path.stat().st_dev)}"
        stack.callback(self.cap, 0, 0)

    def cap(self, megabytes: int, operations: int) -> None:
        """Both are per second, and 0 is no limit. Reads and writes count separately."""
        for kind in "read", "write":
            (THROTTLE / f"blkio.throttle.{kind}_bps_device").write_text(f"{self.number} {megabytes << 20}")
            (THROTTLE / f"blkio.throttle.{kind}_iops_device").write_text(f"{self.number} {operations}")
        is_capped = bool(megabytes or operations)
        writeback = Path("/sys/class/bdi", self.number)
        (writeback / "strict_limit").write_text(str(int(is_capped)))
        (writeback / ("max_bytes" if is_capped else "max_ratio")).write_text(str(DIRTY_MAX_BYTES if is_capped else 100))

    def written(self) -> tuple[int, int]:
        """The write operations and bytes so far, including those of the journal."""
        return self.counted(4)

    def read(self) -> tuple[int, int]:
        """The same for reads."""
        return self.counted(0)

    def counted(self, first_field: int) -> tuple[int, int]:
        fields = Path("/sys/dev/block", self.number, "stat").read_text().split()
        return int(fields[first_field]), 512 * int(fields[first_field + 2])
