"""HTTPS, logins, ACLs and the audit log."""

import contextlib
import http.client
import re

from clients import ORDERS, order, start_clients
from launcher import wait_until
from nodes import Case, Node, Refused, free_ports, new_schema


class Access(Case):
    @classmethod
    def setUpClass(cls) -> None:
        port = free_ports()
        with open("admin.password", "w") as file:
            file.write("secret-of-admin")
        with open("admin.properties", "w") as file:
            file.write("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.username=admin\nsasl.password=secret-of-admin\n")
        flags = f"""--listeners SASL_PLAINTEXT://127.0.0.1:{port} --advertised-addr 127.0.0.1 --initial-password-file admin.password
            --super-users User:admin --admin-ssl-keystore-location certs/server.pem"""
        cls.node = Node(*flags.split(), port=port, scheme="https").start().ready()
        cls.addClassCleanup(cls.node.stop)
        cls.node.login = "admin:secret-of-admin"
        cls.node.command_flags += ["--command-config", "admin.properties"]

    def user(self, name: str, *acls: str, verb: str = "create") -> str:
        """Returns the login."""
        (file := self.node.directory / "password").write_text(password := f"{verb}-secret-of-{name}")
        self.node.run(f"user {verb} {name} --password-file {file}")
        for acl in acls:
            self.node.run(f"acl create --principal {name} {acl}")
        return f"{name}:{password}"

    def test_each_client_signs_in_over_https(self) -> None:
        acls = [f"--operation write --operation alter_configs --topic {it}" for it in ("sales", "shop --prefixed", "money.json")]
        application = Node(port=self.node.port, scheme="https")
        application.login = self.user("application", *acls)
        for client in start_clients():
            for kind in ORDERS:
                with self.subTest(client=client.name, kind=kind):
                    topic = f"shop-{kind}"
                    self.assertEqual(client.read(application, topic, kind, client.write(application, topic, kind, order("a"))), order("a"))

    def test_a_writer_cannot_widen_a_read_only_subject(self) -> None:
        login = self.user("writer", "--operation write --topic guarded")
        strict, empty = ({"schemaType": "JSON", "schema": it} for it in ('{"type":"object"}', "{}"))
        number = self.node.register("guarded-value", strict)
        self.node.call("PUT", "/mode/guarded-value", {"mode": "READONLY"})
        self.assertEqual(self.node.register("guarded-value", strict, login), number)
        self.refuses(42205, self.node, "POST", "/subjects/guarded-value/versions", empty, login=login)
        self.refuses(40301, self.node, "PUT", "/mode/guarded-value", {"mode": "READWRITE"}, login=login)
        self.refuses(40301, self.node, "DELETE", "/mode/guarded-value", login=login)

    def test_plain_http_gets_no_schemas(self) -> None:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.node.port + 2, timeout=60)) as connection:
            connection.request("GET", "/schemas/types")
            with contextlib.suppress(OSError, http.client.HTTPException):
                self.assertNotEqual(connection.getresponse().status, 200)
        self.assertEqual(len(self.node.call("GET", "/schemas/types")), 3)

    def test_only_the_current_password_is_accepted(self) -> None:
        old = self.user("carol")
        for login in ("", "carol:wrong", "nobody:wrong"):
            self.refuses(401, self.node, "GET", "/subjects", login=login)
        self.assertEqual(self.node.call("GET", "/subjects", login=old), [])
        new = self.user("carol", verb="alter")
        self.refuses(401, self.node, "GET", "/subjects", login=old)
        self.assertEqual(self.node.call("GET", "/subjects", login=new), [])
        self.node.run("user delete carol --yes")
        self.refuses(401, self.node, "GET", "/subjects", login=new)

    def test_a_stale_password_locks_out_nobody_else(self) -> None:
        stale = self.user("frank")
        current = self.user("frank", verb="alter")
        for _ in range(40):
            self.assertRaises(Refused, self.node.call, "GET", "/subjects", login=stale)
            self.assertEqual(self.node.call("GET", "/subjects", login=current), [])

    def test_a_reader_fetches_the_versions_that_its_schemas_reference(self) -> None:
        login = self.user("grace", "--operation read --topic bills")
        number = self.node.register("imported", new_schema())
        self.refuses(40301, self.node, "GET", "/subjects/imported/versions/1", login=login)
        self.node.register("bills-value", {"schema": '"int"', "references": [{"name": "Imported", "subject": "imported", "version": 1}]})
        self.assertEqual(self.node.call("GET", "/subjects/imported/versions/1", login=login)["id"], number)
        for rest in ("", "/2", "/latest"):
            self.refuses(40301, self.node, "GET", f"/subjects/imported/versions{rest}", login=login)

    def test_each_route_needs_its_operation_on_the_topic(self) -> None:
        operations = ["describe", "write", "alter_configs", "delete"]
        logins = {it: self.user(f"may-{it}", f"--operation {it} --topic wages") for it in operations}
        logins["cluster"] = self.user("may-cluster", "--operation alter_configs --cluster")
        logins["nothing"] = self.user("may-nothing", "--operation all --topic other")
        first = self.node.call("POST", "/subjects/wages-value/versions", schema := new_schema())
        paths = [f"/subjects/wages-value/versions{it}" for it in ("", "/1", "/1/schema", "/1/referencedby")]
        paths += [f"/schemas/ids/{first['id']}{it}" for it in ("", "/schema", "/subjects", "/versions")]
        paths += [f"/schemas/guids/{first['guid']}", "/config/wages-value?defaultToGlobal=true", "/mode/wages-value?defaultToGlobal=true"]
        level, mode = {"compatibility": "BACKWARD"}, {"mode": "READWRITE"}
        routes = [("describe", "GET", path, None) for path in paths] + [
            ("describe", "POST", "/subjects/wages-value", schema),
            ("describe", "POST", "/compatibility/subjects/wages-value/versions/latest", schema),
            *[("write", "POST", f"/subjects/{it}/versions", schema) for it in ("wages-key", "wages", ":.test:wages-value")],
            ("alter_configs", "PUT", "/config/wages-value", level),
            ("alter_configs", "DELETE", "/config/wages-value", None),
            ("alter_configs", "PUT", "/mode/wages-value", mode),
            ("alter_configs", "DELETE", "/mode/wages-value", None),
            ("cluster", "PUT", "/config", level),
            ("cluster", "PUT", "/config/:.test:", level),
            ("cluster", "PUT", "/mode", mode),
            ("delete", "DELETE", "/subjects/wages-key/versions/1", None),
            ("delete", "DELETE", "/subjects/wages-value", None),
        ]
        for needed, *request in routes:
            with self.subTest(request[:2]):
                # As in Kafka, Write and Delete imply Describe.
                for name in logins.keys() - {needed, *(["write", "delete"] if needed == "describe" else [])}:
                    self.refuses(40301, self.node, *request, login=logins[name])
                self.node.call(*request, login=logins[needed])
        self.refuses(40301, self.node, "PUT", "/mode/wages-value", {"mode": "IMPORT"}, login=logins["alter_configs"])

    def test_lists_and_references_reveal_only_readable_subjects(self) -> None:
        login, schema = self.user("dave", "--operation write --topic public"), new_schema()
        number = self.node.register("public-value", schema)
        for subject in ("private-value", ":.private:private-value"):
            self.node.register(subject, schema)
        for path, expected in [("/subjects", ["public-value"]), (f"/schemas/ids/{number}/subjects", ["public-value"]), ("/contexts", ["."])]:
            self.assertEqual(self.node.call("GET", path, login=login), expected)
        for path in ("/schemas", f"/schemas/ids/{number}/versions"):
            self.assertEqual([it["subject"] for it in self.node.call("GET", path, login=login)], ["public-value"])
        self.assertEqual(self.node.call("GET", f"/schemas/ids/{number}", login=login)["subject"], "public-value")
        references = [{"name": "Private", "subject": "private-value", "version": 1}]
        self.refuses(40301, self.node, "POST", "/subjects/public-key/versions", {**new_schema(), "references": references}, login=login)

    def test_changes_and_denials_are_in_the_audit_log(self) -> None:
        login = self.user("erin", "--operation all --topic audited")
        number = self.node.register("audited-value", new_schema(), login)
        self.node.call("GET", "/subjects/audited-value/versions", login=login)
        self.node.call("PUT", "/config/audited-value", {"compatibility": "FULL"}, login)
        self.node.call("DELETE", "/subjects/audited-value", login=login)
        self.refuses(40301, self.node, "DELETE", "/subjects/forbidden", login=login)

        def lines() -> list[str]:
            return re.findall(r".*audit: .*User:erin.*", self.node.process.log.read_text())

        wait_until("the denial is logged", lambda: "denied" in lines()[-1])
        found = [line for line in lines() if "schema registry" in line]
        patterns = [f"POST /subjects/audited-value/versions.*version 1, id {number}", "PUT /config/audited-value.*FULL", "DELETE /subjects/audited-value.*version 1"]
        self.assertEqual(len(found), 4, found)
        for line, pattern in zip(found, [*(it + ".*confirmed=true" for it in patterns), "denied Delete on topic .*forbidden"]):
            self.assertRegex(line, pattern)
