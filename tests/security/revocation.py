#!/usr/bin/env python3
"""Revocation lists and truststores as OpenSSL and keytool write them, on every port that asks for certificates.

    tests/security/revocation.py BINARY

Needs openssl and keytool. All nodes are on loopback, and end with the script.
"""

import contextlib
import os
import re
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from launcher import Process, broker, wait_until

BINARY = str(Path(sys.argv[1]).resolve())
HOUR_S = 3600
# The issuer of each certificate. `alone` is self-signed, and `mid2` is `mid` with another key.
AUTHORITIES = {"root": None, "other": None, "apps": "root", "mid": "root", "mid2": "root", "sub": "mid", "old": None}
CLIENTS = {"own": "root", "good": "apps", "stolen": "apps", "near": "mid", "far": "sub", "later": "mid2", "alone": None, "first": "old", "second": "old"}
SERIALS = {"old": 1, "first": 1, "second": 2}
# A node repeats this warning at the end of each reload.
UNUSED_SUITE = "TLS_RSA_WITH_AES_128_CBC_SHA"
CA_SETTINGS = """[ca]
default_ca = own
[own]
database = index
serial = serial
new_certs_dir = .
default_md = sha256
default_crl_days = 7
copy_extensions = copy
policy = any
[any]
commonName = supplied
[delta]
2.5.29.27 = critical,DER:02:01:01
[unknown]
1.2.3.4 = critical,DER:05:00
[part]
issuingDistributionPoint = critical,@point
[point]
fullname = URI:http://127.0.0.1/part
"""
# `openssl ca` writes no indirect list. The second entry has the issuer that the first one names.
INDIRECT = """asn1 = SEQUENCE:list
[list]
fields = SEQUENCE:fields
algorithm = SEQUENCE:algorithm
signature = BITSTRING:none
[fields]
version = INTEGER:1
algorithm = SEQUENCE:algorithm
issuer = SEQUENCE:revoker
time = UTCTIME:260101000000Z
entries = SEQUENCE:entries
[algorithm]
id = OID:ecdsa-with-SHA256
[revoker]
part = SETWRAP,SEQUENCE:revoker_name
[revoker_name]
id = OID:commonName
value = UTF8:revoker
[entries]
first = SEQUENCE:first
second = SEQUENCE:second
[first]
serial = INTEGER:1
time = UTCTIME:260101000000Z
extensions = SEQWRAP,SEQUENCE:extension
[second]
serial = INTEGER:0x{serial}
time = UTCTIME:260101000000Z
[extension]
id = OID:certificateIssuer
critical = BOOLEAN:true
value = OCTWRAP,SEQWRAP,EXPLICIT:4,SEQWRAP,SETWRAP,SEQUENCE:apps_name
[apps_name]
id = OID:commonName
value = PRINTABLE:APPS
"""


def shell(line: str, given: bytes = b"") -> bytes:
    done = subprocess.run(line, shell=True, input=given, capture_output=True, check=False)
    assert done.returncode == 0, f"{line}: {done.stderr.decode()}"
    return done.stdout


def pem(*names: str) -> bytes:
    return b"".join(Path(f"{name}.crt").read_bytes() for name in names)


def stamp(hours: float) -> str:
    return time.strftime("%y%m%d%H%M%SZ", time.gmtime(time.time() + hours * HOUR_S))


def issue(name: str, issuer: str | None) -> None:
    signer = f"-CA {issuer}.crt -CAkey {issuer}.key" if issuer else ""
    signer += f" -set_serial {SERIALS[name]}" if name in SERIALS else ""
    kind = "CA:TRUE" if name in AUTHORITIES else "CA:FALSE -addext subjectAltName=DNS:localhost"
    shell(f"""openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30 -keyout {name}.key -out {name}.crt \\
        -subj /CN={name.rstrip("2")} {signer} -addext basicConstraints=critical,{kind}""")


def reissued(name: str, issuer: str, hours: tuple[float, float]) -> bytes:
    """The same key and extensions, valid between these hours from now."""
    Path("index").write_text("")
    shell(f"openssl x509 -x509toreq -in {name}.crt -key {name}.key -copy_extensions copy -out request")
    dates = f"-startdate {stamp(hours[0])} -enddate {stamp(hours[1])}"
    return shell(f"openssl ca -config ca.cnf -batch -notext -rand_serial -cert {issuer}.crt -keyfile {issuer}.key -in request {dates}")


def crl(issuer: str, *names: str, reason: str = "", options: str = "", certificate: str = "") -> bytes:
    Path("index").write_text("")
    command = f"openssl ca -config ca.cnf -keyfile {issuer}.key"
    for name in names:
        shell(f"{command} -cert {issuer}.crt -revoke {name}.crt {reason}")
    return shell(f"{command} -cert {certificate or issuer}.crt -gencrl {options}")


def der(text: bytes) -> bytes:
    return shell("openssl crl -outform DER", text)


def marked(name: str, options: str) -> bytes:
    return shell(f"openssl x509 -in {name}.crt -trustout {options}")


def identity(context: ssl.SSLContext, chain: str) -> ssl.SSLContext:
    """A chain is the names of the certificates that are sent."""
    Path("chain.pem").write_bytes(pem(*chain.split()))
    context.load_cert_chain("chain.pem", f"{chain.split()[0]}.key")
    return context


def client(chain: str, version: ssl.TLSVersion = ssl.TLSVersion.TLSv1_2) -> ssl.SSLContext:
    """In TLS 1.2, the handshake itself fails if the certificate is refused."""
    context = identity(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), chain)
    context.check_hostname, context.verify_mode, context.maximum_version = False, ssl.CERT_NONE, version
    return context


def is_admitted(context: ssl.SSLContext, port: int) -> bool:
    with contextlib.suppress(ssl.SSLError), context.wrap_socket(socket.create_connection(("127.0.0.1", port), 60)):
        return True
    return False


def free_ports(count: int) -> list[int]:
    """They are consecutive, because the Raft port follows the listener's."""
    for first in range(20000, 32000, count):
        with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
            return [stack.enter_context(socket.create_server(("127.0.0.1", first + it))).getsockname()[1] for it in range(count)]
    raise AssertionError("no ports are free")


class Node:
    """All four ports have the same files."""

    def __init__(self) -> None:
        self.ports = dict(zip(("SSL", "raft", "admin", "metrics"), free_ports(4), strict=True))
        self.flags = [
            *f"--listeners SSL://127.0.0.1:{self.ports['SSL']} --advertised-addr localhost --ssl-client-auth required".split(),
            *(f"--{name}-port={self.ports[name]}" for name in ("admin", "metrics")),
            *(f"--{prefix}ssl-keystore-location=own.pem" for prefix in ("", "admin-", "metrics-", "raft-")),
            *(f"--{prefix}ssl-truststore-location=trusted" for prefix in ("", "admin-", "raft-")),
            *f"--ssl-crl-location revoked --ssl-cipher-suites TLS_AES_128_GCM_SHA256,TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,{UNUSED_SUITE}".split(),
            *["--acls-enabled=false", "--shards=1", "--wal-budget-bytes=64MiB", "--disk-reserve-bytes=0", "--node-id=1"],
        ]
        self.process: Process

    def start(self, name: str, *more: str) -> Process:
        self.process = broker(BINARY, *self.flags, f"--data-dir={name}", *more, log=f"{name}.log")
        return self.process

    def command(self, *words: str) -> tuple[int, str]:
        done = subprocess.run([BINARY, *words, *self.flags, "--bootstrap"], capture_output=True, text=True, check=False)
        return done.returncode, done.stdout + done.stderr

    def reload(self, **files: bytes) -> str:
        """Returns what the node logs."""
        for name, content in files.items():
            Path("new").write_bytes(content)
            Path("new").replace(name.replace("_", "."))
        before = len(self.process.log.read_text())
        self.process.send_signal(signal.SIGHUP)
        wait_until("the node reloads", lambda: self.process.must_run() or UNUSED_SUITE in self.process.log.read_text()[before:])
        return self.process.log.read_text()[before:]

    def expect(self, admitted: list[str], refused: list[str]) -> None:
        for chain in admitted + refused:
            context = client(chain)
            for name, port in self.ports.items():
                assert is_admitted(context, port) == (chain in admitted), f"the port {name} is wrong about the chain `{chain}`"

    def case(self, name: str, lists: bytes, refused: list[str], *, trusted: bytes = b"", said: str = "", admitted: tuple[str, ...] = ()) -> None:
        """Nobody is revoked before. `said` is the warning, and without it there must be none about the files."""
        self.reload(revoked=crl("root"), trusted=pem("root", "apps") + crl("root") + crl("apps"))
        log = self.reload(revoked=lists, trusted=trusted or pem("root", "apps"))
        self.expect(["good", *admitted], refused)
        code, check = self.command("config", "check")
        for text in (log, check):
            assert re.search(said, text) if said else not re.search(r"(revoked|trusted|own\.pem): (?!it no longer)", text), f"{name}: {text}"
        assert code == (2 if "may hide" in said else 0), check
        print(f"ok    {name}", flush=True)

    def get(self, path: str) -> str:
        handlers = urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=client("own"))
        with urllib.request.build_opener(*handlers).open(f"https://127.0.0.1:{self.ports['metrics']}{path}", timeout=60) as response:
            return str(response.read().decode())


def joined_lists(node: Node) -> None:
    first, second, old = crl("root"), crl("apps", "stolen"), crl("apps", options=f"-crl_lastupdate {stamp(-200)} -crl_nextupdate {stamp(-30)}")
    Path("both").write_bytes(first + second)
    assert b"certificate revoked" in shell("! openssl verify -crl_check -CAfile root.crt -untrusted apps.crt -CRLfile both stolen.crt 2>&1")
    shell("openssl req -x509 -key apps.key -subj '/CN=  APPS' -out shouted.crt")
    forms = {
        "PEM without final newlines": first.strip() + second.strip(),
        "DER": der(first) + der(second),
        "DER, then PEM": der(second) + first,
        "PEM, then DER": first + der(second),
        "OpenSSL's descriptions and comments": b"# root\n" + shell("openssl crl -text", first) + shell("openssl crl -text", second),
        "UTF-16 with CRLF": (first + second).decode().replace("\n", "\r\n").encode("utf-16"),
        "PKCS#7": shell("openssl crl2pkcs7", second),
        "PKCS#7 as DER": shell("openssl crl2pkcs7 -outform DER", second),
        "the label of Windows": second.replace(b"X509 CRL", b"CERTIFICATE"),
        "an old list, then the new one": old + second,
        "the new list, then an old one": second + old,
        "a base and a delta list": crl("apps") + crl("apps", "stolen", options="-crlexts delta"),
        "a partitioned list": crl("apps", "stolen", options="-crlexts part") + crl("apps"),
        "another spelling of the issuer": crl("apps", "stolen", certificate="shouted"),
    }
    for name, lists in forms.items():
        node.case(name, lists, ["stolen", "stolen apps root"])
    Path("indirect.cnf").write_text(INDIRECT.format(serial=shell("openssl x509 -in stolen.crt -noout -serial").decode()[7:].strip()))
    assert b"Certificate Issuer" in shell("openssl asn1parse -genconf indirect.cnf -noout -out indirect; openssl crl -in indirect -text")
    node.case("an indirect list without a next update", Path("indirect").read_bytes(), ["stolen"])


def doubtful_lists(node: Node) -> None:
    second, hold = crl("apps", "stolen"), crl("apps", "stolen", reason="-crl_reason certificateHold")
    release = crl("apps", "stolen", reason="-crl_reason removeFromCRL", options="-crlexts delta")
    overdue = crl("apps", "stolen", options=f"-crl_lastupdate {stamp(-200)} -crl_nextupdate {stamp(-30)}")
    for name, lists, said in [
        ("an overdue list", overdue, 'revoked: the revocation list of "CN=apps" expired at'),
        ("a delta list alone", crl("apps", "stolen", options="-crlexts delta"), "add its base list"),
        ("a suspension that a delta list ends", hold + release, "stays revoked until"),
        ("an unknown critical extension", crl("apps", "stolen", options="-crlexts unknown"), "unknown critical extension"),
        ("a list of an unknown authority", second + crl("other"), '"CN=other" is from an authority that no truststore has'),
        ("an error page in the place of a list", b"<html>Not Found</html>" + second, "line 1 has text outside a block"),
        ("a certificate among the lists", pem("apps") + second, "line 1 has a certificate, which revokes nothing"),
        ("a list that breaks off before the next", crl("root")[:150] + second, "line 1 has the incomplete block.*may hide"),
        ("the same in DER", der(crl("root"))[:90] + der(second), "90 bytes of unknown or truncated data, which may hide"),
        ("a list without its end", second[:-90], "incomplete block.*may hide"),
        ("a list without its beginning", second + crl("root")[5:], "without a valid BEGIN line, which may hide"),
    ]:
        node.case(name, lists, ["stolen"], said=said)
    node.case("a release alone revokes nothing", crl("apps") + release, [], admitted=("stolen",))
    namesake = crl("mid2", "later")
    node.case("a list of a namesake", namesake, [], trusted=pem("root", "apps", "mid"), said="from another authority", admitted=("near",))

    node.reload(revoked=second, trusted=pem("root", "apps"))
    for lists in (b"", b"<html>\n", second[:100], crl("root") + b"Not Found\n", crl("root", "mid") + second[:100]):
        assert "the previous file stays in use: revoked" in node.reload(revoked=lists)
        node.expect(["good"], ["stolen"])
    node.expect([], ["near mid"])
    assert 'no longer has a list of "CN=apps"' in node.reload(revoked=crl("root"))
    node.expect(["stolen", "near mid"], [])
    print("ok    a file that is partly unreadable adds what it can, and drops nothing")


def truststores(node: Node) -> None:
    without_mid, nothing, gone = crl("root", "mid"), crl("root"), '"CN=mid" is not trusted'
    below = ["near", "near mid", "far", "far sub", "far sub mid"]
    node.case("a revoked authority in the client's chain", without_mid, below)
    for names in (("root", "apps", "mid", "sub", "far"), ("far", "sub", "mid", "apps", "root")):
        node.case("a revoked authority in the truststore, with those below it", without_mid, below, trusted=pem(*names), said=gone)
    node.case("its successor", without_mid, below, trusted=pem("root", "apps", "mid", "mid2", "sub"), said=gone, admitted=("later",))
    again = pem("root", "apps", "mid", "sub") + reissued("mid", "root", (-1, 700))
    node.case("its key, certified again", without_mid, ["near mid"], trusted=again, said=gone, admitted=("near", "far"))
    node.case("a self-signed client", crl("alone", "alone"), ["alone"], trusted=pem("root", "apps", "alone"), said='"CN=alone" is not')
    Path("all").write_bytes(pem("root", "apps", "mid", "sub"))
    for name in ("root", "apps", "mid", "sub"):
        shell(f"keytool -importcert -noprompt -alias {name} -file {name}.crt -keystore all.jks -storetype JKS -storepass confidential")
    node.case("a JKS truststore", without_mid, below, trusted=Path("all.jks").read_bytes(), said=gone)
    bundle = shell("openssl crl2pkcs7 -certfile all -outform DER", without_mid)
    node.case("a PKCS#7 truststore with a list", nothing, below, trusted=bundle, said=gone)
    node.case("a list in the truststore", nothing, ["stolen"], trusted=pem("root", "apps") + crl("apps", "stolen"))
    for rest in (b"", b"<html>502</html>\n"):
        node.reload(trusted=pem("root", "apps") + crl("apps", "stolen"))
        assert "stay until a restart" in node.reload(trusted=pem("root", "apps") + rest)
        node.expect(["good"], ["stolen"])
    node.reload(trusted=pem("root", "apps") + crl("apps"))
    node.expect(["good", "stolen"], [])
    headless = crl("apps", "stolen").split(b"\n", 1)[1]
    node.case("one without its first line", nothing, [], trusted=pem("root", "apps") + headless, said="trusted: .*may hide")
    node.case("a damaged one", nothing, [], trusted=pem("root", "apps") + der(crl("apps", "stolen"))[:90], said="trusted: .*may hide")
    for options in ("-addreject clientAuth", "-addreject anyExtendedKeyUsage", "-addtrust emailProtection"):
        trusted = pem("root", "apps", "sub") + marked("mid", options)
        node.case(f"an authority with {options}", nothing, below, trusted=trusted, said=gone)
        assert b"rejected" in shell("! openssl verify -purpose sslclient -CAfile trusted near.crt 2>&1")
    both = pem("root", "apps", "mid") + marked("mid", "-addtrust serverAuth")
    node.case("a plain copy beside one for other purposes", nothing, [], trusted=both, admitted=("near",))
    numbered = pem("root", "apps", "old")
    node.case("a root with the serial number of a client", crl("old", "first"), ["first"], trusted=numbered, said="still trusted", admitted=("second", "second old"))
    node.case("a trusted purpose", nothing, [], trusted=pem("root", "apps") + marked("mid", "-addtrust clientAuth"), admitted=("near",))
    node.case("certificates without final newlines", nothing, [], trusted=pem("root").strip() + pem("apps").strip())
    disabled = pem("root", "apps") + b"#" + pem("mid") + pem("sub").replace(b"CERTIFICATE", b"OLD CERTIFICATE")
    node.case("disabled certificates", nothing, ["near", "far"], trusted=disabled, said='(?s)valid BEGIN line.*"OLD CERTIFICATE"')


def independence(node: Node) -> None:
    own = Path("own.pem").read_bytes()
    node.reload(revoked=crl("root"), trusted=pem("root", "apps"))
    assert "stays in use: own.pem" in node.reload(own_pem=b"broken", revoked=crl("apps", "stolen"), trusted=pem("root", "apps", "mid"))
    node.expect(["good", "near"], ["stolen"])
    log = node.reload(own_pem=reissued("own", "root", (-1, 700)) + own + crl("root") + Path("good.key").read_bytes(), revoked=b"", trusted=b"")
    assert log.count("reloaded own.pem") == len(node.ports), log
    for said in ("a revocation list, which has no effect in a keystore", "several private keys", '"CN=own" is not in the chain'):
        assert said in log, log
    assert "other nodes with the same files will refuse it" in node.reload(own_pem=own, revoked=crl("root"), trusted=pem("apps"))
    node.expect(["good"], ["own"])
    print("ok    a refused file holds back no other")


def resumption(node: Node) -> None:
    # A request for ApiVersions. TLS 1.3 sends its tickets and its refusals after the handshake.
    request = bytes.fromhex("0000000a0012000000000001ffff")
    for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
        context, session, served = client("stolen", version), None, []
        for lists in (crl("apps"), crl("apps", "stolen")):
            node.reload(revoked=lists, trusted=pem("root", "apps"))
            plain = socket.create_connection(("127.0.0.1", node.ports["SSL"]), 60)
            with contextlib.suppress(ssl.SSLError, ConnectionError), context.wrap_socket(plain, session=session) as connection:
                connection.sendall(request)
                served += [lists] if connection.recv(4) else []
                session = connection.session
        assert len(served) == 1 and session, version
    print("ok    a session does not outlast its revocation")


def open_connections(node: Node) -> None:
    """Only those end whose certificate is revoked, also by way of its authority."""
    probe = b"HEAD /health/live HTTP/1.1\r\nHost: localhost\r\n\r\n"
    requests = {"SSL": bytes.fromhex("0000000a0012000000000001ffff"), "admin": probe, "metrics": probe}

    def is_served(port: str, connection: ssl.SSLSocket) -> bool:
        with contextlib.suppress(ssl.SSLError, ConnectionError):
            connection.sendall(requests[port])
            return bool(connection.recv(65536))
        return False

    node.reload(revoked=crl("apps"), trusted=pem("root", "apps", "mid"))
    with contextlib.ExitStack() as stack:
        connections = {
            (chain, port): stack.enter_context(client(chain).wrap_socket(socket.create_connection(("127.0.0.1", node.ports[port]), 60)))
            for chain in ("good", "stolen", "near")
            for port in requests
        }
        assert all(is_served(port, it) for (_, port), it in connections.items())
        node.reload(revoked=crl("apps", "stolen") + crl("root", "mid"))
        for (chain, port), connection in connections.items():
            assert is_served(port, connection) == (chain == "good"), f"the port {port} is wrong about `{chain}`"
    print("ok    a connection does not outlast its revocation")


def expiry(node: Node) -> None:
    key, lists = Path("own.key").read_bytes(), crl("apps")
    node.reload(own_pem=key + reissued("own", "root", (-16, 8)) + pem("root"), revoked=lists, trusted=pem("root", "apps"))
    assert node.get("/health/ready") == "ready\n"
    found = set(re.findall(r'chronik_tls_expiry_time_seconds{port="(\w+)",kind="(\w+)",subject="CN=(\w+)"', node.get("/metrics")))
    loaded = [("certificate", "own"), ("certificate", "root"), ("authority", "root"), ("authority", "apps"), ("revocation_list", "apps")]
    assert found == {(port, *it) for port in node.ports for it in loaded}, found
    old_apps, due = reissued("apps", "root", (-800, 100)), crl("apps", options=f"-crl_lastupdate {stamp(-23)} -crl_nextupdate {stamp(1)}")
    healthy = {"own_pem": key + pem("own"), "trusted": pem("root", "apps") + old_apps, "revoked": lists}
    for files, kind, said in [
        ({"own_pem": key + reissued("own", "root", (-20, 4))}, "certificate_expiring", 'the certificate "CN=own" expires at'),
        ({"trusted": pem("root") + old_apps}, "certificate_expiring", 'the trusted certificate "CN=apps" expires at'),
        ({"revoked": due}, "revocation_list_due", 'the revocation list of "CN=apps" expires at'),
    ]:
        log, (code, doctor) = node.reload(**healthy | files), node.command("doctor")
        assert code == 0 and all(said in it for it in (log, doctor, node.get("/health/ready"), node.get("/health").replace("\\", ""))), doctor
        assert f'kind="{kind}",severity="warning",node="1"}} 1' in node.get("/metrics")
    bundle = b"".join(reissued("other", "other", (-800, -it)) for it in range(1, 32))
    node.reload(**healthy | {"trusted": pem("root", "apps") + bundle})
    assert node.get("/health/ready") == "ready\n"
    node.reload(**healthy)
    print("ok    certificates, authorities and lists are exported, and warn before they expire")


def link(node: Node) -> None:
    """A second node follows the first, with a certificate that expires soon."""
    Path("links").mkdir()
    Path("links/link.pem").write_bytes(Path("good.key").read_bytes() + reissued("good", "apps", (-20, 4)))
    files = "ssl.truststore.location=../root.crt\nssl.keystore.location=link.pem\nssl.endpoint.identification.algorithm="
    Path("links/main.properties").write_text(f"bootstrap.servers=localhost:{node.ports['SSL']}\nsecurity.protocol=SSL\n{files}\n")
    (port,) = free_ports(1)
    flags = f"--bind-addr 127.0.0.1 --kafka-port {port} --data-dir standby --link-sources-dir links --shards 2 --wal-budget-bytes 128MiB --disk-reserve-bytes 0"

    def get(path: str) -> str:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://127.0.0.1:{port}{path}", timeout=60) as response:
            return str(response.read().decode())

    with broker(BINARY, *flags.split(), log="standby.log") as standby:
        standby.await_ready()
        shell(f"{BINARY} link create main -b 127.0.0.1:{port}")
        wait_until("health warns", lambda: 'the certificate "CN=good" expires at' in get("/health/ready"))
        assert all(f'port="link:main",kind="{it}' in get("/metrics") for it in ('certificate",subject="CN=good', 'authority",subject="CN=root'))
    print("ok    the certificates of a link are exported, and warn too")


def dialling(node: Node) -> None:
    """The node connects to a peer, which shows each of these chains."""
    Path("revoked").write_bytes(crl("root", "mid") + crl("apps", "stolen"))
    Path("trusted").write_bytes(pem("root", "apps", "mid", "sub") + marked("alone", "-addreject serverAuth"))
    for chain in ("good", "stolen", "near", "far sub", "later mid2", "alone"):
        with socket.create_server(("127.0.0.1", 0)) as peer, node.start("joining", f"--join=127.0.0.1:{peer.getsockname()[1]}"):
            peer.settimeout(60)
            is_trusted = False
            with contextlib.suppress(ssl.SSLError), identity(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), chain).wrap_socket(peer.accept()[0], True):
                is_trusted = True
            assert is_trusted == (chain in ("good", "later mid2")), chain
    print("ok    a node checks the whole chain of a peer that it connects to")


def settings() -> None:
    Path("revoked").write_bytes(crl("apps", "stolen"))
    Path("own.toml").write_text('listener.name.ssl.ssl_crl_location = "revoked"\n')
    Path("idle.toml").write_text('listener.name.ssl.ssl_truststore_location = "root.crt"\n')
    listener = "--listeners SSL://127.0.0.1:9093 --ssl-keystore-location own.pem"
    both = "--ssl-client-auth required --ssl-truststore-location trusted --admin-port 9094 --admin-ssl-keystore-location own.pem"
    for flags, said in [
        ("--ssl-crl-location revoked", "ssl_crl_location has no effect"),
        (f"{listener} --ssl-crl-location revoked", "ssl_crl_location has no effect"),
        (f"{listener} {both} --admin-ssl-truststore-location trusted --config own.toml", "does not apply to the admin port"),
        (f"{listener} {both} --ssl-crl-location .", "it is a directory"),
        (f"{listener} {both} --config idle.toml", "trusted: it has no effect"),
        (f"{listener} {both} --admin-token-file own.key", "own.key: its first line is the secret"),
    ]:
        assert said in (text := shell(f"{BINARY} config check {flags} 2>&1 || true").decode()), text
    print("ok    files that restrict no port, or not all, are named")


def main() -> None:
    Path("ca.cnf").write_text(CA_SETTINGS)
    for name, issuer in (AUTHORITIES | CLIENTS).items():
        issue(name, issuer)
    for name, content in {"own.pem": pem("own") + Path("own.key").read_bytes(), "trusted": pem("root"), "revoked": crl("root")}.items():
        Path(name).write_bytes(content)
    node = Node()
    with node.start("node", "--bootstrap") as process:
        process.await_ready()
        for test in (joined_lists, doubtful_lists, truststores, independence, resumption, open_connections, expiry, link):
            test(node)
    dialling(node)
    settings()


os.umask(0o077)
with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
    main()
