"""Delaying links between the network namespaces of some sites. `links.rs` starts this in a new namespace.

    links.py ADDRESS_OF_CLIENTS ADDRESS_OF_SITE…

Each pair of sites is joined by two TUN devices, between which this process passes IP packets after a delay. So TCP and UDP
are the kernel's own, and netem is not needed. Clients run in the namespace of this process, and reach each site through a
veth pair, which is never delayed or cut. The first line of the output has the paths of the sites' namespaces. Then each
line of the input is a command, and gets one line as its answer. Sites count from 1. Everything ends with the input.

    delay A B MILLISECONDS    sets the round trip between two sites
    cut A B, heal A B         drops all packets between them, in both directions, or passes them again
    bytes A B                 answers how many bytes have gone from A to B

This is Python because a TUN device is opened with an ioctl, for which Rust needs `unsafe`.
"""

import fcntl
import itertools
import os
import select
import struct
import subprocess
import sys
import time
from collections import deque

# From linux/if_tun.h. With the header of virtio, neither kernel computes a checksum.
TUNSETIFF, TUNSETOFFLOAD = 0x400454CA, 0x400454D0
IFF_TUN, IFF_NO_PI, IFF_VNET_HDR, TUN_F_CSUM = 0x0001, 0x1000, 0x4000, 0x01
# Large packets are few, which keeps this process cheap.
MTU_BYTES = 65_000
READ_BYTES = MTU_BYTES + 64
# More than the largest window has, so that a link loses nothing.
QUEUE_PACKETS = 20_000

# bbr paces with timers, which is slow on a busy machine, and a new namespace may not be allowed to choose cubic.
COMMON_SETTINGS = {"tcp_congestion_control": "reno", "tcp_no_metrics_save": "1"}
# Linux's defaults.
CLIENT_SETTINGS = {"tcp_wmem": "4096 16384 4194304", "tcp_rmem": "4096 131072 6291456", "tcp_slow_start_after_idle": "1"}
SITE_SETTINGS = {"tcp_wmem": "4096 16384 67108864", "tcp_rmem": "4096 131072 67108864", "tcp_slow_start_after_idle": "0"}


class Namespace:
    """A network namespace with one address, known by a process that is in it."""

    def __init__(self, pid: int, address: str, settings: dict[str, str]) -> None:
        self.pid, self.address, self.path = pid, address, f"/proc/{pid}/ns/net"
        for name, value in (COMMON_SETTINGS | settings).items():
            self.run(["tee", f"/proc/sys/net/ipv4/{name}"], value)
        self.ip("link set lo up", f"address add {address}/32 dev lo")

    def run(self, command: list[str], text: str) -> None:
        entered = ["nsenter", f"--net={self.path}", *command]
        subprocess.run(entered, input=text, text=True, check=True, stdout=subprocess.DEVNULL)

    def ip(self, *commands: str) -> None:
        self.run(["ip", "-batch", "-"], "\n".join(commands) + "\n")

    def route(self, other: Namespace, device: str) -> None:
        self.ip(
            f"link set {device} mtu {MTU_BYTES} txqueuelen {QUEUE_PACKETS} up",
            f"route add {other.address}/32 dev {device} src {self.address}",
        )


class Lane:
    """One direction of a link. Packets keep their order, also when the delay changes."""

    def __init__(self, source: int, target: int) -> None:
        self.source, self.target = source, target
        self.delay_s, self.is_cut, self.passed_bytes = 0.0, False, 0
        self.under_way: deque[tuple[float, bytes]] = deque()

    def take(self) -> None:
        packet = os.read(self.source, READ_BYTES)
        if not self.is_cut:
            self.under_way.append((time.monotonic() + self.delay_s, packet))

    def deliver(self) -> None:
        """Passes on one packet at most, so that a burst does not hold up the other lanes."""
        if self.under_way and self.under_way[0][0] <= time.monotonic():
            self.passed_bytes += os.write(self.target, self.under_way.popleft()[1])


Lanes = dict[tuple[int, int], Lane]


def main() -> None:
    if os.readlink("/proc/self/ns/net") == os.readlink(f"/proc/{os.getppid()}/ns/net"):
        sys.exit("error: this would change the network of its caller: start it with `unshare --net`")
    clients = Namespace(os.getpid(), sys.argv[1], CLIENT_SETTINGS)
    holders = [hold_namespace() for _ in sys.argv[2:]]
    sites = {
        number: Namespace(holder.pid, address, SITE_SETTINGS)
        for number, (holder, address) in enumerate(zip(holders, sys.argv[2:], strict=True), start=1)
    }
    for number, site in sites.items():
        clients.ip(f"link add site{number} type veth peer name clients netns {site.pid}")
        clients.route(site, f"site{number}")
        site.route(clients, "clients")
    pairs = list(itertools.permutations(sites, 2))
    ends = {(a, b): open_tun(f"from{a}to{b}", clients, sites[a], sites[b]) for a, b in pairs}
    print(*(site.path for site in sites.values()), flush=True)
    forward({(a, b): Lane(ends[a, b], ends[b, a]) for a, b in pairs})
    for holder in holders:
        holder.communicate()


def hold_namespace() -> subprocess.Popen[bytes]:
    """Starts a process in a new namespace. It ends with this one, when its input closes."""
    command = ["unshare", "--net", "sh", "-c", "echo && exec cat"]
    holder = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    if holder.stdout is None or not holder.stdout.readline():
        sys.exit("error: unshare made no network namespace for a site")
    return holder


def open_tun(name: str, here: Namespace, site: Namespace, other: Namespace) -> int:
    """Gives a site the device that leads to another one, and returns its descriptor."""
    descriptor = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(descriptor, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN | IFF_NO_PI | IFF_VNET_HDR))
    fcntl.ioctl(descriptor, TUNSETOFFLOAD, TUN_F_CSUM)
    here.ip(f"link set {name} netns {site.pid}")
    site.route(other, name)
    return descriptor


def forward(lanes: Lanes) -> None:
    """Passes packets and obeys commands until the input ends."""
    by_source = {lane.source: lane for lane in lanes.values()}
    watched = [sys.stdin.fileno(), *by_source]
    while True:
        due = [lane.under_way[0][0] for lane in by_source.values() if lane.under_way]
        # Unlike poll and epoll, select counts in microseconds.
        ready, _, _ = select.select(watched, [], [], max(0.0, min(due) - time.monotonic()) if due else None)
        for descriptor in ready:
            if descriptor in by_source:
                by_source[descriptor].take()
            elif command := sys.stdin.readline().split():
                print(obey(lanes, *command), flush=True)
            else:
                return
        for lane in by_source.values():
            lane.deliver()


def obey(lanes: Lanes, verb: str, a: str, b: str, milliseconds: str = "0") -> int:
    there, back = lanes[int(a), int(b)], lanes[int(b), int(a)]
    for lane in (there, back):
        if verb == "delay":
            lane.delay_s = float(milliseconds) / 2_000
        elif verb == "cut":
            lane.is_cut = True
            lane.under_way.clear()
        elif verb == "heal":
            lane.is_cut = False
        elif verb != "bytes":
            sys.exit(f"error: the links have no command {verb}")
    return there.passed_bytes


if __name__ == "__main__":
    main()
