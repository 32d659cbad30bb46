"""Brokers, and what they say about their backup."""

import json
import re
import shutil

from harness import contains, equal, free_port, now_ms, request, require, wait_until

# The default prefix.
PREFIX = "chronik"
SMALL = {"CHRONIK_SHARDS": "2", "CHRONIK_WAL_BUDGET_BYTES": "128MiB", "CHRONIK_DISK_RESERVE_BYTES": "0"}
QUICK = {"CHRONIK_OBJECT_STORE_INTERVAL_MS": "200"}


class Node:
    def __init__(self, world, name, variables):
        self.world, self.name, self.variables = world, name, variables
        self.port, self.process, self.data = free_port(), None, world.folder / name
        self.address = f"127.0.0.1:{self.port}"

    def environment(self):
        place = {"CHRONIK_LISTENERS": f"PLAINTEXT://{self.address}", "CHRONIK_ADVERTISED_ADDR": "127.0.0.1"}
        return {**SMALL, **place, "CHRONIK_DATA_DIR": str(self.data), **self.variables}

    def start(self):
        self.process = self.world.start_broker(self.name, self.environment())

    def kill(self):
        self.process.stop()

    def destroy(self):
        self.kill()
        shutil.rmtree(self.data)

    def command(self, words, code=0):
        token = {name: value for name, value in self.variables.items() if name == "CHRONIK_ADMIN_TOKEN_FILE"}
        return self.world.command(f"{words} -b {self.address}", token, code)

    def get(self, path):
        """Waits for an answer with the status 200."""
        def answer():
            self.process.must_run()
            status, body = request(self.port, "GET", path)
            return status == 200 and body

        return wait_until(f"{self.name} answers {path}", answer)

    def status(self):
        return json.loads(self.get("/backup/status"))

    def status_when(self, what, condition):
        return wait_until(f"{self.name} {what}", lambda: condition(status := self.status()) and status)

    def metric(self, name):
        values = re.findall(rf"^{name}(?:{{.*}})? (\S+)$", self.get("/metrics"), re.MULTILINE)
        require(values, f"there is no metric {name}")
        return sum(map(float, values))

    def await_clients(self):
        self.status_when("serves clients", lambda status: status["serves_clients"])
        self.get("/health/ready")

    def await_point(self):
        """Waits for a consistent point of this cluster with all that has happened so far, and returns it."""
        now = now_ms()

        def has_it(status):
            is_own = status["owner"] == status["cluster_id"] and not status["problem"]
            return is_own and status["consistent"] and status["consistent"]["time_ms"] > now

        return self.status_when("writes a consistent point", has_it)["consistent"]

    def await_problem(self, *parts):
        """`backup status`, /health and the log must report a problem with these words, and /health no other one."""
        def is_it(text):
            return all(part in text for part in parts)

        def is_the_only_one():
            problems = json.loads(request(self.port, "GET", "/health")[1])["problems"]
            return len(problems) == 1 and is_it(problems[0])

        self.status_when(f"reports {parts}", lambda status: is_it(status["problem"] or ""))
        contains(self.command("backup status", code=1), *parts)
        wait_until(f"/health of {self.name} has only the problem {parts}", is_the_only_one)
        wait_until(f"the log of {self.name} has {parts}", lambda: any(map(is_it, self.process.log.read_text().splitlines())))

    def restore(self, flags=""):
        """Returns the number of the point that was restored."""
        self.get("/health/live")
        said = self.command(f"backup restore {flags}")
        contains(said, "restored in")
        self.await_clients()
        return int(re.search(r"^point (\d+) of", said, re.MULTILINE)[1])

    def point(self, number):
        points = json.loads(self.get("/backup/points?limit=200"))["points"]
        found = [point for point in points if point["number"] == number]
        equal(len(found), 1, f"points with the number {number}")
        return found[0]


def single(world, name, variables):
    """A cluster of one node with a short interval, started."""
    node = Node(world, name, QUICK | variables)
    node.start()
    return node


def serving(world, name, variables):
    """The same, once it has written a point."""
    node = single(world, name, variables)
    node.await_clients()
    node.await_point()
    return node


def verify(world, store):
    contains(world.command("backup verify --deep", store.variables), "is whole")
