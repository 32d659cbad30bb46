#!/usr/bin/env python3
"""A broker against an OAuth issuer and a proxy on loopback. Usage: issuer.py BINARY"""

import base64
import contextlib
import http.server
import json
import os
import pathlib
import select
import socket
import ssl
import struct
import subprocess
import sys
import tempfile
import threading
import time
import unittest
import urllib.error
import urllib.request

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))
from launcher import broker

BINARY = os.path.realpath(sys.argv.pop(1))


def openssl(words, given=b""):
    return subprocess.run(["openssl", *words.split()], input=given, capture_output=True, check=True).stdout


def encoded(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def new_key(name):
    openssl(f"genrsa -out {name} 2048")
    modulus = openssl(f"rsa -in {name} -noout -modulus").decode().strip().split("=")[1]
    return {"kty": "RSA", "kid": name, "e": "AQAB", "n": encoded(bytes.fromhex(modulus))}


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


class Handler(http.server.BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def do_GET(self):
        self.server.asked.append((self.path, self.headers["Authorization"]))
        body = json.dumps({"keys": self.server.keys}).encode()
        self.send_response(302 if self.path == "/moved" else 200)
        self.send_header("Location", "/keys")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self):
        self.server.asked.append((self.rfile.read(int(self.headers["Content-Length"])), self.headers["Authorization"]))
        body = json.dumps({"access_token": self.server.token()}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_CONNECT(self):
        self.server.asked.append(self.path)
        with socket.create_connection(("127.0.0.1", int(self.path.split(":")[1]))) as far, contextlib.suppress(OSError):
            self.send_response(200)
            self.end_headers()
            other = {far: self.connection, self.connection: far}
            while (ready := select.select(list(other), [], [], 10)[0]) and (data := ready[0].recv(65536)):
                other[ready[0]].sendall(data)


class Issuer(unittest.TestCase):
    def setUp(self):
        self.enterContext(contextlib.chdir(self.enterContext(tempfile.TemporaryDirectory())))
        new = "req -x509 -nodes -newkey rsa:2048"
        openssl(f"{new} -keyout ca.key -out ca.crt -subj /CN=authority")
        names = "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
        openssl(f"{new} -keyout web.key -out web.crt -subj /CN=issuer -CA ca.crt -CAkey ca.key {names}")
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain("web.crt", "web.key")
        self.issuer = self.serve(context)
        self.issuer.keys.append(new_key("first"))

    def serve(self, context=None):
        server = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler))
        server.asked, server.keys = [], []
        if context:
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.shutdown)
        return server

    def start(self, path="/keys", login="", more="", **variables):
        self.port, self.admin_port = free_port(), free_port()
        self.flags = f"""--listeners SASL_PLAINTEXT://127.0.0.1:{self.port} --admin-port {self.admin_port} --shards 2
            --disk-reserve-bytes 0 --wal-budget-bytes 128MiB --sasl-enabled-mechanisms OAUTHBEARER {more}
            --sasl-oauthbearer-jwks-endpoint-url https://{login}127.0.0.1:{self.issuer.server_port}{path}
            --sasl-oauthbearer-expected-issuer idp --sasl-oauthbearer-expected-audience kafka""".split()
        variables["SSL_CERT_FILE"] = "ca.crt"
        self.enterContext(broker(BINARY, *self.flags, log="log", env=variables)).await_ready()

    def ask(self, path, headers=None, body=None):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        request = urllib.request.Request(f"http://127.0.0.1:{self.admin_port}{path}", body, headers or {})
        try:
            return opener.open(request, timeout=30)
        except urllib.error.HTTPError as refusal:
            return refusal

    def get(self, path, headers=None):
        with self.ask(path, headers) as answer:
            return answer.status, answer.read().decode()

    def token(self, key, head=None, **claims):
        now = int(time.time())
        claims = {"iss": "idp", "aud": "kafka", "sub": "alice", "iat": now, "exp": now + 600, **claims}
        head = {"alg": "RS256", **({"kid": key} if head is None else head)}
        text = ".".join(encoded(json.dumps(part).encode()) for part in (head, claims))
        return text + "." + encoded(openssl(f"dgst -sha256 -sign {key}", text.encode()))

    def logs_in(self, key, head=None, **claims):
        message = f"n,,\x01auth=Bearer {self.token(key, head, **claims)}\x01\x01".encode()
        with socket.create_connection(("127.0.0.1", self.port), 30) as connection, connection.makefile("rb") as answers:
            for api, body in ((17, b"\0\x0bOAUTHBEARER"), (36, struct.pack(">i", len(message)) + message)):
                connection.sendall(struct.pack(">ihhih", 10 + len(body), api, 1, 0, -1) + body)
                answer = answers.read(struct.unpack(">i", answers.read(4))[0])
        return answer[4:6] == b"\0\0" and b"invalid_token" not in answer

    def test_commands_and_links_get_tokens_and_a_link_replaces_a_rejected_one(self):
        self.start(more="--super-users User:alice")
        self.issuer.token = lambda: self.token("first")
        pathlib.Path("old.properties").write_text(f"""bootstrap.servers=127.0.0.1:{self.port}
            security.protocol=SASL_PLAINTEXT
            sasl.mechanism=OAUTHBEARER
            sasl.oauthbearer.token.endpoint.url=https://127.0.0.1:{self.issuer.server_port}/token
            sasl.jaas.config=Module required clientId="al" clientSecret="s" scope="a b";""")
        trust, port = {"SSL_CERT_FILE": "ca.crt"}, free_port()

        def run(words):
            return subprocess.run([BINARY, *words.split()], input="job", capture_output=True, text=True, env=trust, timeout=60, check=False)

        self.assertEqual(run("produce jobs --command-config old.properties").returncode, 0)
        self.assertIn((b"grant_type=client_credentials&scope=a%20b", "Basic YWw6cw=="), self.issuer.asked)
        flags = f"--bind-addr 127.0.0.1 --kafka-port {port} --data-dir new --link-sources-dir . --disk-reserve-bytes 0 --wal-budget-bytes 128MiB --shards 1"
        self.enterContext(broker(BINARY, *flags.split(), log="new.log", env=trust)).await_ready()
        audiences = ["other"] * 3 + ["kafka"]
        self.issuer.token = lambda: self.token("first", aud=audiences.pop() if audiences else "kafka")
        self.assertIn("new mirror: jobs", run(f"link create old -b 127.0.0.1:{port}").stdout)
        deadline = time.monotonic() + 60
        while run(f"consume jobs --from-beginning --until-end -b 127.0.0.1:{port}").stdout != "job\n":
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.2)

    def test_a_client_file_names_the_issuers_authority_in_any_dialect(self):
        self.start(more="--super-users User:alice")
        self.issuer.token = lambda: self.token("first")
        for options, line, status, said in [
            ('ssl.truststore.type="PEM" ssl.truststore.location="ca.crt"', "", 0, "^$"),
            ('oauth.ssl.truststore.location="ca.crt" oauth.http.retries="1"', "", 0, "oauth.http.retries, which is not"),
            ("", "https.ca.location=.", 0, "^$"),
            ("", "https.ca.location=probe", 2, "unknown authority.*https.ca.location"),
            ('oauth.refresh.token="r"', "https.ca.location=ca.crt", 2, "oauth.refresh.token is not supported"),
        ]:
            pathlib.Path("client").write_text(f"""bootstrap.servers=127.0.0.1:{self.port}
                security.protocol=SASL_PLAINTEXT
                sasl.mechanism=OAUTHBEARER
                sasl.oauthbearer.token.endpoint.url=https://127.0.0.1:{self.issuer.server_port}/token
                sasl.jaas.config=Module required oauth.client.id="al" oauth.client.secret="s" {options};
                {line}""")
            done = subprocess.run([BINARY, "topic", "list", "--command-config=client"], capture_output=True, text=True, env={}, timeout=60, check=False)
            self.assertEqual(done.returncode, status, done.stderr)
            self.assertRegex(done.stderr, said)

    def test_a_new_key_is_fetched_at_once_and_within_a_rate(self):
        self.start()
        self.issuer.keys.append(new_key("second"))
        self.assertTrue(self.logs_in("second"))
        new_key("unknown")
        before, began, results = len(self.issuer.asked), time.monotonic(), []
        logins = [threading.Thread(target=lambda: results.append(self.logs_in("unknown"))) for _ in range(20)]
        for step in (threading.Thread.start, threading.Thread.join):
            for login in logins:
                step(login)
        self.assertEqual(results, [False] * 20)
        self.assertLessEqual(len(self.issuer.asked) - before, 2 + (time.monotonic() - began) / 3)

    def test_tokens_may_be_long_lack_a_key_id_and_name_the_user_in_another_claim(self):
        self.issuer.keys.append(new_key("second"))
        self.start(more="--sasl-oauthbearer-sub-claim-name email")
        self.assertTrue(self.logs_in("second", head={}, email="al@example.com", groups=["g" * 40] * 500))
        self.assertFalse(self.logs_in("second"))

    def test_keys_come_through_a_proxy_and_a_redirect_and_the_password_is_not_shown(self):
        proxy = self.serve()
        self.start("/moved", "al:confidential@", https_proxy=f"http://127.0.0.1:{proxy.server_port}")
        self.assertTrue(self.logs_in("first"))
        self.assertEqual(proxy.asked[:2], [f"127.0.0.1:{self.issuer.server_port}"] * 2)
        self.assertEqual(self.issuer.asked[1], ("/keys", "Basic " + base64.b64encode(b"al:confidential").decode()))
        shown = subprocess.run([BINARY, "config", "check", *self.flags], capture_output=True, text=True, check=True)
        self.assertIn("(not shown)@127.0.0.1", shown.stdout)
        self.assertNotIn("confidential", shown.stdout + shown.stderr + pathlib.Path("log").read_text())

    def test_the_console_takes_a_token_and_its_session_ends_with_it(self):
        self.start()
        for audience, status in (("kafka", 200), ("another", 401)):
            bearer = {"Authorization": f"Bearer {self.token('first', aud=audience)}"}
            self.assertEqual(self.get("/api/v1/topics", bearer)[0], status)
        # A token is accepted for 30 seconds after its end, because clocks differ.
        now = int(time.time())
        proof = json.dumps({"token": self.token("first", iat=now - 60, exp=now - 20)}).encode()
        with self.ask("/api/v1/session", body=proof) as answer:
            self.assertEqual(json.load(answer)["principal"], "User:alice")
            cookie = {"Cookie": answer.headers["Set-Cookie"].split(";")[0]}
        self.assertEqual(self.get("/api/v1/topics", cookie)[0], 200)
        time.sleep(max(0, now + 12 - time.time()))
        self.assertEqual(self.get("/api/v1/topics", cookie)[0], 401)

    def test_acls_for_the_groups_in_a_token_apply_only_after_the_switch(self):
        self.start(more="--super-users User:root --sasl-oauthbearer-groups-claim-name realm_access.roles")
        root, member = self.token("first", sub="root"), self.token("first", realm_access={"roles": ["staff", "interns"]})

        def run(token, words, port=self.port):
            pathlib.Path("client").write_text(f"""security.protocol=SASL_PLAINTEXT
                sasl.mechanism=OAUTHBEARER
                sasl.jaas.config=Module required oauth.access.token="{token}";""")
            command = [BINARY, *words.split(), "--command-config=client", "-b", f"127.0.0.1:{port}"]
            return subprocess.run(command, stdout=subprocess.PIPE, text=True, env={}, timeout=60, check=True).stdout

        def access(token):
            """The topics on the listener and in the console, and the status of a route that needs Describe on the cluster."""
            bearer = {"Authorization": f"Bearer {token}"}
            shown = self.get("/api/v1/topics", bearer)[1]
            in_console = [name for name in ("plans", "wages") if f'"{name}"' in shown]
            return run(token, "topic list").split(), in_console, self.get("/security/groups", bearer)[0]

        run(root, "topic create plans wages")
        run(root, "acl create --operation describe --principal alice --topic wages")
        run(root, "acl create --operation describe --principal Group:staff --topic plans --cluster")
        as_user = (["wages"], ["wages"], 403)
        self.assertRegex(run(root, "security group-acls on --dry-run", self.admin_port), "(?s)2 ACLs would begin.*realm_access.roles")
        self.assertEqual(access(member), as_user)
        run(root, "security group-acls on --yes", self.admin_port)
        run(root, "acl create --operation describe --principal Group:interns --topic wages --deny")
        self.assertEqual(access(member), (["plans"], ["plans"], 200))
        self.assertEqual(access(self.token("first", groups=["staff"])), as_user)
        # Its user would escape the Deny.
        self.assertFalse(self.logs_in("first", realm_access={"roles": {"interns": True}}))
        run(root, "security group-acls off --yes", self.admin_port)
        self.assertEqual(access(member), as_user)

    def test_a_refused_token_leaves_its_reason_in_the_log(self) -> None:
        self.issuer.keys.append({"kty": "OKP", "crv": "Ed25519", "kid": "edwards", "x": encoded(bytes(32))})
        self.start(more="--sasl-oauthbearer-groups-claim-name $.groups[*]")
        self.assertTrue(self.logs_in("first"))
        self.assertFalse(self.logs_in("first", hasgroups=True))
        bearer = {"Authorization": f"Bearer {self.token('first', _claim_names={'groups': 'src1'})}"}
        self.assertEqual(self.get("/api/v1/topics", bearer)[0], 401)
        with self.assertRaises((OSError, struct.error)):
            self.logs_in("first", groups=["g" * 40] * 1500)
        # An issuer that has only a key which we cannot use has withdrawn the others.
        del self.issuer.keys[0]
        self.assertFalse(self.logs_in("first", head={"kid": "unknown"}))
        self.assertFalse(self.logs_in("first"))
        log = pathlib.Path("log").read_text()
        for words, count in [('"edwards" verifies no token', 1), ("has no claim", 1), ("a reference in place", 2), ("is too long", 1)]:
            self.assertEqual(log.count(words), count, words)

    def test_a_node_without_keys_is_not_healthy(self):
        key = self.issuer.keys.pop()
        self.start(more="--http-anonymous-reads true")
        self.assertEqual(self.get("/health")[0], 503)
        self.assertIn("\nchronik_oauth_keys 0\n", self.get("/metrics")[1])
        self.issuer.keys.append(key)
        self.assertTrue(self.logs_in("first"))
        self.assertEqual(self.get("/health")[0], 200)


unittest.main()
