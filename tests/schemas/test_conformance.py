"""The required tests of the JSON-Schema-Test-Suite, whose directory is in JSON_SCHEMA_SUITE, as records of a validated topic."""

import json
import os
from pathlib import Path

from confluent_kafka import KafkaError, Producer
from nodes import Case, Refused
from test_validation import VALIDATES

DRAFTS = {
    "draft4": "http://json-schema.org/draft-04/schema#",
    "draft6": "http://json-schema.org/draft-06/schema#",
    "draft7": "http://json-schema.org/draft-07/schema#",
    "draft2019-09": "https://json-schema.org/draft/2019-09/schema",
    "draft2020-12": "https://json-schema.org/draft/2020-12/schema",
}
# The suite expects its own files there.
REMOTE = "localhost:1234"


class Conformance(Case):
    def test_each_draft_has_only_the_exceptions_that_the_manual_lists(self) -> None:
        node, errors = self.started(), []
        node.call("PUT", "/config", {"compatibility": "NONE"})
        node.run(f"topic create suite {VALIDATES}")
        producer = Producer({"bootstrap.servers": node.address, "linger.ms": 0, "log_level": 0})

        def is_stored(number: int, data: object) -> bool:
            producer.produce("suite", b"\0" + number.to_bytes(4, "big") + json.dumps(data).encode(), on_delivery=lambda error, _: errors.append(error))
            self.assertEqual(producer.flush(60), 0)
            self.assertIn(errors[-1] and errors[-1].code(), (None, KafkaError.INVALID_RECORD))
            return errors[-1] is None

        counts, wrong = dict.fromkeys(["passed", "metaschema", "vocabulary", "remote"], 0), []
        for draft, url in DRAFTS.items():
            for file in sorted(Path(os.environ["JSON_SCHEMA_SUITE"], "tests", draft).glob("*.json")):
                for group in json.loads(file.read_text()):
                    schema = group["schema"]
                    text = json.dumps({"$schema": url} | schema if isinstance(schema, dict) else schema)
                    try:
                        number = node.register("suite-value", {"schemaType": "JSON", "schema": text})
                    except Refused as refused:
                        self.assertTrue(REMOTE in text and "add a reference" in refused.message, (file, text, refused.message))
                        counts["remote"] += len(group["tests"])
                        continue
                    for test in group["tests"]:
                        if is_stored(number, test["data"]) == test["valid"]:
                            counts["passed"] += 1
                        elif file.stem == "vocabulary":
                            counts["vocabulary"] += 1
                        elif not test["valid"] and f'"$ref": "{url}"' in text:
                            counts["metaschema"] += 1
                        else:
                            wrong.append(f"{draft}/{file.name}: {group['description']}: {test['description']}")
        print(counts)
        self.assertEqual(wrong, [])
        self.assertGreater(counts["passed"], 4000)
