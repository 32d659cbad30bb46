"""The examples of docs/schemas.md, with other ports."""

import json
import os
import re
import subprocess
from pathlib import Path

from clients import ORDERS, Client, order
from nodes import Case, Node, new_schema

PAGE = (Path(__file__).parents[2] / "docs/schemas.md").read_text()
BLOCKS = re.findall(r"^```(python|sh)\n(.*?)^```", PAGE, re.MULTILINE | re.DOTALL)
PYTHON, COMMANDS, VALIDATION, LEVEL, IMPORT = BLOCKS


class Manual(Case):
    def execute(self, node: Node, block: tuple[str, str], **variables: str) -> str:
        language, text = block
        text = text.replace("localhost:8081", node.url.removeprefix("http://")).replace("localhost:9092", node.address)
        environment = {**os.environ, "CHRONIK_BOOTSTRAP_SERVER": node.address, "CHRONIK_SCHEMA_REGISTRY": node.url, **variables}
        shell = ["python", "-c"] if language == "python" else ["bash", "-euo", "pipefail", "-c"]
        ended = subprocess.run([*shell, text], cwd=node.directory, env=environment, input="", capture_output=True, text=True, timeout=120, check=False)
        self.assertEqual(ended.returncode, 0, ended.stdout + ended.stderr)
        return ended.stdout

    def test_the_client_and_the_commands(self) -> None:
        node = self.started()
        self.execute(node, PYTHON)
        self.assertEqual(json.loads(node.run(f"consume visits --from-beginning --until-end --decode --schema-registry {node.url}")), {"page": "/"})
        output = self.execute(node, COMMANDS)
        for expected in ('\n{"id":1}\n', "visits-value", '"long"'):
            self.assertIn(expected, output)
        self.assertEqual(node.call("GET", "/subjects/orders-value/versions?deletedOnly=true"), [2])
        self.execute(node, LEVEL)
        self.assertIn("FULL", node.run(f"schema check orders-value {node.directory}/wider.avsc --schema-registry {node.url}", status=1))

    def test_validation(self) -> None:
        node = self.started()
        self.assertEqual(self.execute(node, VALIDATION).splitlines()[-1], "rejected")
        self.assertEqual(json.loads(node.run(f"consume payments --from-beginning --until-end --decode --schema-registry {node.url}")), {"cents": 250})
        self.assertIn("Record 0: value: there is no schema id", node.run("produce payments", "plain\n", status=1))

    def test_the_import_keeps_ids_versions_and_references(self) -> None:
        old, new, client = self.started(), self.started(), Client("python")
        old.register("gap", new_schema())
        old.call("DELETE", "/subjects/gap")
        old.register("gap", new_schema())
        records = {kind: client.write(old, kind, kind, order("old")) for kind in ORDERS}
        self.execute(new, IMPORT, OLD=old.url)
        self.assertEqual(new.call("GET", "/schemas?deleted=true"), versions := old.call("GET", "/schemas?deleted=true"))
        for kind, data in records.items():
            self.assertEqual(client.read(new, kind, kind, data), order("old"))
        self.assertGreater(new.register("later", new_schema()), max(it["id"] for it in versions) + 1000)
