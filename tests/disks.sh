#!/usr/bin/env bash
# Real disks that fill up, fail and lose their power, under the real binary: tests/disks.sh (as root, four minutes).
#
# Makes file systems of some 200 MB: ext4, xfs and btrfs on loop devices, which fill up, and ext4 on a zram device, which with
# a limit of memory fails every write with EIO; runs the tests of tests/broker/disks.rs on them. Those of
# tests/broker/power.rs bring their own devices. Takes all of it away again, whatever happened. Where this machine
# cannot make them it says so, NOT CHECKED, and exits with 77.
set -euo pipefail
cd "$(dirname "$0")/.."
. tests/clients/install.sh

fail() {
    echo "error: $*"
    exit 1
}

cannot() {
    echo "NOT CHECKED: $*"
    exit 77
}

[ "$(id -u)" = 0 ] || cannot "tests/disks.sh makes file systems: run it as root"
need mkfs.ext4 e2fsprogs
need mkfs.xfs xfsprogs
need mkfs.btrfs btrfs-progs
need losetup mount
need strace strace

work=$(mktemp -d)
zram=""
unchecked=0
cleanup() {
    status=$?
    set +e
    mountpoint -q "$work/disk" && umount --lazy "$work/disk"
    # What a killed test of tests/broker/power.rs leaves: a file system on a device on a file of FUSE.
    for left in "$work"/device-*; do
        mountpoint -q "$left/disk" && umount --lazy "$left/disk"
        losetup --noheadings --output NAME,BACK-FILE | grep -F "$left/image" | cut -d ' ' -f 1 |
            xargs --no-run-if-empty losetup --detach
        umount "$left/image"
    done 2>/dev/null
    if [ -n "$zram" ]; then
        echo 1 >"/sys/block/zram$zram/reset"
        echo "$zram" >/sys/class/zram-control/hot_remove
        [ -e "$work/node" ] && rm -f "/dev/zram$zram"
    fi
    rm -rf "$work"
    exit "$status"
}
trap cleanup EXIT
trap 'exit 130' INT TERM
mkdir "$work/disk"

# tests PATTERN…: runs those of tests/broker.
tests() {
    CHRONIK_TEST_DISK=$work/disk CHRONIK_TEST_ZRAM=zram$zram CHRONIK_TEST_FOLDER=$work timeout 900 \
        tests/select.sh chronik-server --test broker -- --ignored --test-threads=1 "$@"
}

for kind in ext4 xfs; do
    echo "--- a small $kind"
    # xfs makes nothing below 300 MB.
    [ "$kind" = xfs ] && bytes=320M || bytes=200M
    truncate -s "$bytes" "$work/image"
    "mkfs.$kind" -q "$work/image" || fail "mkfs.$kind failed"
    mount -o loop "$work/image" "$work/disk" || cannot "no loop device can be mounted here"
    tests ^disks:: ^cluster::disk:: --skip=disks::a_disk_that_fails --skip=disks::copy_on_write
    # Operations of a killed broker may still be in flight.
    tries umount "$work/disk"
    rm "$work/image"
done

echo "--- a small btrfs"
truncate -s 300M "$work/image"
mkfs.btrfs -q "$work/image" >/dev/null || fail "mkfs.btrfs failed"
if mount -o loop "$work/image" "$work/disk"; then
    tests ^disks::copy_on_write
    tries umount "$work/disk"
else
    unchecked=77
    echo "NOT CHECKED: a full disk that copies on write. This kernel has no btrfs (CONFIG_BTRFS_FS)"
fi
rm "$work/image"

echo "--- a device that fails"
# Reading hot_add makes a device. Some machines forbid that even to root.
control=/sys/class/zram-control/hot_add
[ -e $control ] || modprobe zram || true
if zram=$(cat $control); then
    if [ ! -e "/dev/zram$zram" ]; then
        # No udev here.
        mknod "/dev/zram$zram" b "$(cut -d: -f1 "/sys/block/zram$zram/dev")" "$(cut -d: -f2 "/sys/block/zram$zram/dev")"
        touch "$work/node"
    fi
    echo 400M >"/sys/block/zram$zram/disksize"
    mkfs.ext4 -q "/dev/zram$zram"
    mount "/dev/zram$zram" "$work/disk"
    tests ^disks::a_disk_that_fails
else
    zram=""
    unchecked=77
    echo "NOT CHECKED: a disk whose writes fail. This machine offers no zram device (CONFIG_ZRAM)"
fi

echo "--- devices that lose their power, hold writes back and have bad sectors"
[ -e /dev/fuse ] || modprobe fuse || cannot "this kernel has no FUSE (CONFIG_FUSE_FS), on which such devices are made"
tests ^power::
[ $unchecked = 0 ] && echo "disks: all passed, everything taken away again"
exit $unchecked
