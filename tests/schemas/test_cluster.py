"""Ids and replicas while nodes join, are killed, or take over from another cluster."""

import concurrent.futures
import http.client
import json
import threading
import time

from launcher import wait_until
from nodes import Case, Node, Refused, cluster, new_schema

REGISTRATIONS_PER_STAGE = 15


class Cluster(Case):
    def test_the_topic_gains_replicas_and_known_ids_outlast_the_majority(self) -> None:
        first, second, third = cluster()
        for node in [first.start(), second.start()]:
            node.ready()
        number = first.register("early", schema := new_schema())

        def replicas() -> list[int]:
            return sorted(json.loads(first.run("topic describe _schemas --output json"))["topics"][0]["partitions"][0]["isr"])

        wait_until("_schemas is on two nodes", lambda: replicas() == [1, 2])
        third.start().ready()
        wait_until("_schemas is on three nodes", lambda: replicas() == [1, 2, 3])
        self.assertEqual(third.call("GET", "/subjects"), ["early"])
        first.stop()
        second.stop()
        self.refuses(50003, third, "GET", "/subjects")
        self.assertEqual(third.call("GET", f"/schemas/ids/{number}")["schema"], schema["schema"])
        third.stop()

    def test_no_id_means_two_schemas_although_each_node_is_killed(self) -> None:
        nodes = [node.start() for node in cluster()]
        acknowledged: dict[Node, list[tuple[int, str, int, str]]] = {node.ready(): [] for node in nodes}
        shared, stop = [new_schema() for _ in range(2000)], threading.Event()
        nodes[0].call("PUT", "/config", {"compatibility": "NONE"})

        def write(node: Node, is_shared: bool) -> None:
            """All nodes race to register the shared schemas, and to add their own to one subject."""
            while not stop.is_set():
                body = shared[max(map(len, acknowledged.values())) // 2 % len(shared)] if is_shared else new_schema()
                try:
                    it = node.call("POST", f"/subjects/{'shared' if is_shared else 'own'}/versions", body)
                    acknowledged[node].append((it["id"], it["subject"], it["version"], body["schema"]))
                except (OSError, http.client.HTTPException, Refused) as error:
                    assert not isinstance(error, Refused) or error.code in (50002, 50003), error
                    time.sleep(0.1)
                time.sleep(0.01)

        def await_progress(running: list[Node]) -> None:
            goals = {node: len(acknowledged[node]) + REGISTRATIONS_PER_STAGE for node in running}
            wait_until("each running node registers schemas", lambda: all(len(acknowledged[node]) >= goal for node, goal in goals.items()))

        with concurrent.futures.ThreadPoolExecutor(6) as pool:
            writers = [pool.submit(write, node, is_shared) for node in nodes for is_shared in (False, True)]
            try:
                for victim in nodes:
                    await_progress(nodes)
                    victim.stop()
                    await_progress([node for node in nodes if node is not victim])
                    victim.start().ready()
                await_progress(nodes)
            finally:
                stop.set()
            for writer in writers:
                writer.result()

        versions = {it for each in acknowledged.values() for it in each}
        self.assertEqual(len({it[0] for it in versions}), len(versions), "an id was given twice")
        self.assertEqual(len({it[3] for it in versions}), len(versions), "a schema got two ids or versions")
        for node in nodes:
            stored = set()
            while page := node.call("GET", f"/schemas?offset={len(stored)}"):
                stored |= {(it["id"], it["subject"], it["version"], it["schema"]) for it in page}
            self.assertEqual(versions - stored, set(), "acknowledged versions are lost")
            self.assertEqual(len({it[0] for it in stored}), len(stored), "an id is stored twice")
        for node in nodes:
            node.stop()

    def test_a_link_brings_the_ids_and_a_promotion_skips_1000(self) -> None:
        source = self.started()
        target = self.started("--link-sources-dir", str(source.directory))
        (source.directory / "old.properties").write_text(f"bootstrap.servers={source.address}\n")
        number = source.register("orders-value", schema := new_schema())
        target.run("link create old --topics _schemas")
        wait_until("the schema is copied", lambda: target.call("GET", "/subjects"))
        self.assertEqual(target.register("orders-value", schema), number)
        self.assertIn("mirror", self.refuses(42205, target, "POST", "/subjects/new/versions", new_schema()))
        target.run("link promote old --force")
        self.assertEqual([target.register(it, new_schema()) for it in ("new", "newer")], [number + 1001, number + 1002])
