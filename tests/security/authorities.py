#!/usr/bin/env python3
"""The kinds of certificates that company authorities issue: which are admitted, and what the log says about the others.

    tests/security/authorities.py BINARY

Needs openssl. Each certificate has authorities of its own, which the trusted root has signed, or which are trusted.
"""

import contextlib
import os
import re
import socket
import ssl
import struct
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

sys.path.append(str(Path(__file__).resolve().parents[1]))
from launcher import LIMIT_SECONDS, Process, broker, wait_until

SHOP, URI = "nameConstraints=critical,permitted;dirName:shop", "nameConstraints=critical,permitted;URI:shop.test"
POLICY, EXPLICIT = "certificatePolicies=critical,1.2.3.4", "policyConstraints=critical,requireExplicitPolicy:0"
UPN = "otherName:1.3.6.1.4.1.311.20.2.3;UTF8:a@shop.test"
OUTSIDE = "outside the name constraints"
DOMAIN, MAIL = "nameConstraints=critical,permitted;DNS:shop.test", "nameConstraints=critical,permitted;email:shop.test"
NETWORK = f"{DOMAIN},permitted;IP:10.0.0.0/255.0.0.0"
UUID = "2.25.329800735698586629295641978511506172918=ASN1:NULL"
# These are not critical.
OURS, THEIRS, ANY = (f"certificatePolicies={it}" for it in ("1.2.3.4", "1.2.3.5", "2.5.29.32.0"))
DEMAND, MAPPING = "policyConstraints=requireExplicitPolicy:", "policyMappings=1.2.3.4:1.2.3.5"
NO_POLICY = "lacks a certificate policy"
AUTHORITY = "basicConstraints=critical,CA:TRUE"


class Kind(NamedTuple):
    authority: str
    extensions: str
    options: str
    # What the log says about a refusal.
    reason: str | None
    # The extensions of a further authority below the first.
    lower: str | None = None
    # Who has signed the first authority. Without one, it is in the truststore.
    root: str = "root"


CLIENTS = {
    "directory": Kind(SHOP, "", "", None),
    "other-directory": Kind(SHOP, "", "-subj /O=Other/CN=other-directory", OUTSIDE),
    "excluded-directory": Kind(SHOP.replace("permitted", "excluded"), "", "", OUTSIDE),
    "beside-exclusion": Kind(SHOP.replace("permitted", "excluded"), "", "-subj /O=Other/CN=beside-exclusion", None),
    "uri": Kind(URI, "subjectAltName=URI:spiffe://shop.test/app", "", None),
    "other-uri": Kind(URI, "subjectAltName=URI:spiffe://other.test/app", "", OUTSIDE),
    "uri-in-path": Kind(URI, "subjectAltName=URI:spiffe://other.test/a@shop.test", "", OUTSIDE),
    "no-domains": Kind(f"{SHOP},excluded;DNS:.test", "subjectAltName=DNS:shop.test", "", OUTSIDE),
    "mail": Kind(MAIL, "subjectAltName=email:a@shop.test", "", None),
    "other-mail": Kind(MAIL, "subjectAltName=email:a@other.test", "", OUTSIDE),
    "host.other.test": Kind(f"{SHOP},permitted;DNS:shop.test", "", "", OUTSIDE),
    "host.shop.test": Kind(f"{SHOP},permitted;DNS:shop.test", "keyUsage=digitalSignature", "", None),
    "signs-nothing": Kind(f"{SHOP}\nkeyUsage=cRLSign", "", "", "wrong keyUsage"),
    "other-domain": Kind(f"{SHOP},permitted;DNS:shop.test", "subjectAltName=DNS:other.test", "", OUTSIDE),
    "other-name": Kind(f"{SHOP},permitted;{UPN}", f"subjectAltName={UPN}", "", "such as otherName"),
    "policy": Kind(f"{POLICY}\n{EXPLICIT}", POLICY, "", None),
    "other-policy": Kind(f"{POLICY}\n{EXPLICIT}", POLICY + ".5", "", "lacks a certificate policy"),
    "unknown-extension": Kind(POLICY, "1.2.3.5=critical,ASN1:NULL", "", "unknown critical extension"),
    "any-purpose": Kind("", "extendedKeyUsage=anyExtendedKeyUsage", "", None),
    "server-purpose": Kind(SHOP, "extendedKeyUsage=serverAuth", "", "not for this side"),
    "server-authority": Kind(f"{SHOP}\nextendedKeyUsage=serverAuth", "", "", "not for this side"),
    "not-an-authority": Kind(f"{POLICY}\nbasicConstraints=CA:FALSE", "", "", "its certificate"),
    "sha-512": Kind("", "", "-sha512", None),
    "forged": Kind(SHOP, POLICY, "", "unknown authority", root="foreign"),
    "only-encrypts": Kind("", "keyUsage=keyEncipherment", "", "wrong keyUsage"),
    "only-lists": Kind("keyUsage=cRLSign", "", "", "wrong keyUsage"),
    "root-only-lists": Kind("keyUsage=cRLSign", "", "", "wrong keyUsage", root=""),
    "netscape-client": Kind("", "nsCertType=client", "", None),
    "netscape-server": Kind("", "nsCertType=server", "", "nsCertType"),
    "too-deep": Kind(f"{AUTHORITY},pathlen:0", "", "", "pathlen", lower=""),
    "plain.other.test": Kind(DOMAIN, "", "", OUTSIDE),
    "named.other.test": Kind(DOMAIN, "subjectAltName=DNS:shop.test", "", None),
    "no-host": Kind(DOMAIN, "", "", None),
    "jane.doe": Kind(DOMAIN, "", "", None, root=""),
    "root-domain": Kind(DOMAIN, "subjectAltName=DNS:other.test", "", OUTSIDE, root=""),
    "root-directory": Kind(SHOP, "", "-subj /O=Other/CN=root-directory", OUTSIDE, root=""),
    "two-below": Kind(SHOP, "", "-subj /O=Other/CN=two-below", OUTSIDE, lower=""),
    "10.1.2.3": Kind(NETWORK, "", "", None),
    "11.1.2.3": Kind(NETWORK, "", "", OUTSIDE),
    "subject-mail": Kind(MAIL, "", "-subj /emailAddress=a@shop.test/CN=subject-mail", None),
    "other-subject-mail": Kind(MAIL, "", "-subj /emailAddress=a@other.test/CN=other-subject-mail", OUTSIDE),
    "demand": Kind(f"{OURS}\n{DEMAND}0", "", "", NO_POLICY),
    "near-demand": Kind(f"{OURS}\n{DEMAND}2", "", "", NO_POLICY, lower=OURS),
    "far-demand": Kind(f"{OURS}\n{DEMAND}3", "", "", None, lower=OURS),
    "mapped": Kind(f"{OURS}\n{DEMAND}0\n{MAPPING}", THEIRS, "", None),
    "unmapped": Kind(f"{OURS}\n{DEMAND}0\n{MAPPING}", OURS, "", NO_POLICY),
    "no-mapping": Kind(f"{OURS}\n{DEMAND}0,inhibitPolicyMapping:0", THEIRS, "", NO_POLICY, lower=f"{OURS}\n{MAPPING}"),
    "last-mapping": Kind(f"{OURS}\n{DEMAND}0,inhibitPolicyMapping:1", THEIRS, "", None, lower=f"{OURS}\n{MAPPING}"),
    "last-any": Kind(f"{OURS}\n{DEMAND}0\ninhibitAnyPolicy=critical,1", OURS, "", None, lower=ANY),
    "no-any": Kind(f"{OURS}\n{DEMAND}0\ninhibitAnyPolicy=1", ANY, "", NO_POLICY, lower=ANY),
    "uuid": Kind(UUID, UUID, "", None),
    "root-uuid": Kind(UUID, "", "", None, root=""),
}
# The command connects to `localhost`.
HOST = "subjectAltName=DNS:localhost"
BROKERS = {
    "by-common-name": Kind("nameConstraints=permitted;DNS:localhost", UUID, "-subj /CN=localhost", None),
    "outside-by-common-name": Kind(DOMAIN, "", "-subj /CN=localhost", OUTSIDE),
    "outside-directory-too": Kind(f"{SHOP},permitted;DNS:shop.test", "", "-subj /O=Shop/CN=localhost", OUTSIDE),
    "outside-root": Kind(DOMAIN, "", "-subj /CN=localhost", OUTSIDE, root=""),
    "encrypting-broker": Kind("", f"{HOST}\nkeyUsage=keyEncipherment", "", "wrong keyUsage"),
    "forged-broker": Kind(OURS, f"{HOST}\n{OURS}", "", r"unknown authority.*: BadSignature\)", root="foreign"),
}
NODE = "subjectAltName=DNS:node.chronik.internal"
NODES = {
    "node": Kind(SHOP, f"{NODE}\n{UUID}", "", None),
    "outside-node": Kind(DOMAIN, NODE, "", OUTSIDE),
    "one-sided-node": Kind("", f"{NODE}\nextendedKeyUsage=serverAuth", "", "not for this side"),
}


def issue(name: str, issuer: str, extensions: str, options: str = "") -> None:
    Path("issue.cnf").write_text(f"[req]\ndistinguished_name=none\n[none]\n[shop]\nO=Shop\n[own]\n{extensions}\n")
    signing = f"-CA {issuer}.crt -CAkey {issuer}.key" if issuer else ""
    command = f"""openssl req -x509 -config issue.cnf -extensions own -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes
        -keyout {name}.key -out {name}.crt -subj /O=Shop/CN={name} {signing} {options}"""
    subprocess.run(command.split(), check=True, capture_output=True)


def issue_chain(name: str, kind: Kind) -> None:
    """Writes the key and its chain to NAME.pem."""
    issuers = [kind.root]
    for level, extensions in enumerate(it for it in (kind.authority, kind.lower) if it is not None):
        issuers.append(f"{name}-issuer-{level}")
        issue(issuers[-1], issuers[-2], f"{AUTHORITY}\n{extensions}")
    issue(name, issuers[-1], kind.extensions, kind.options)
    join(f"{name}.pem", f"{name}.key", f"{name}.crt", *(f"{it}.crt" for it in reversed(issuers[1:])))


def issue_all() -> None:
    issue("root", "", AUTHORITY)
    issue("foreign", "", AUTHORITY, "-subj /O=Shop/CN=root")
    issue("unusable", "", AUTHORITY, "-pkeyopt ec_paramgen_curve:secp256k1")
    issue("server", "root", f"subjectAltName=IP:127.0.0.1\n{POLICY}\n{UUID}")
    for name, kind in (kinds := CLIENTS | BROKERS | NODES).items():
        issue_chain(name, kind)
    join("server.pem", "unusable.crt", "server.key", "server.crt")
    join("trusted.pem", "root.crt", "unusable.crt", *(f"{name}-issuer-0.crt" for name, kind in kinds.items() if not kind.root))


def join(target: str, *names: str) -> None:
    Path(target).write_text("".join(Path(name).read_text() for name in names))


def is_admitted(port: int, name: str) -> bool:
    context = ssl.create_default_context(cafile="root.crt")
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.load_cert_chain(f"{name}.pem")
    with contextlib.suppress(ssl.SSLError, ConnectionError), socket.create_connection(("127.0.0.1", port), 30) as plain, context.wrap_socket(plain, server_hostname="127.0.0.1") as tls:
        tls.sendall(struct.pack(">ihhih", 10, 18, 0, 0, 0))
        return len(tls.recv(4)) == 4
    return False


def check_clients(binary: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    flags = f"--listeners SSL://127.0.0.1:{port} --ssl-keystore-location server.pem --ssl-truststore-location trusted.pem --ssl-client-auth required"
    flags += " --acls-enabled false --ssl-cipher-suites TLS_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256 --shards 1 --wal-budget-bytes 64MiB"
    with broker(binary, *flags.split(), log="node.log") as node:
        node.await_ready()
        for warning in ('"CN=unusable,O=Shop" can verify no', '"CN=unusable,O=Shop" is not in the chain', "no suite of TLS 1.2 fits"):
            assert node.says(warning), node.log.read_text()
        for name, (_, _, _, reason, *_) in CLIENTS.items():
            assert is_admitted(port, name) == (reason is None), f"{name}: {node.log.read_text()[-1000:]}"
            if reason:
                # The log has a limit on such lines.
                wait_until(f"{name}: the log says {reason}", lambda n=name, r=reason: node.says(f'{r}.*"CN={n},') or is_admitted(port, n))
            print("ok   ", name, flush=True)


def check_broker(binary: str, name: str, reason: str | None) -> None:
    """The command's handshake with a server that has this certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(f"{name}.pem")
    Path("client.properties").write_text("security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location=trusted.pem\n")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(LIMIT_SECONDS)
        command = [binary, "topic", "list", "--command-config", "client.properties", "-b", f"localhost:{listener.getsockname()[1]}"]
        with Process(command, f"{name}.log") as client:
            has_request = False
            with contextlib.suppress(ssl.SSLError, ConnectionError), context.wrap_socket(listener.accept()[0], server_side=True) as tls:
                has_request = bool(tls.recv(4))
            assert has_request == (reason is None), f"{name}: {client.log.read_text()}"
            if reason:
                client.wait(LIMIT_SECONDS)
                assert client.says(reason), f"{name}: {client.log.read_text()}"


def check_node(binary: str, name: str, reason: str | None) -> None:
    Path("node.toml").write_text(f'data_dir = "unused"\n[raft]\nssl_keystore_location = "{name}.pem"\nssl_truststore_location = "trusted.pem"\n')
    output = subprocess.run([binary, "config", "check", "--config", "node.toml"], check=False, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT).stdout
    assert "# valid" in output, output
    assert re.search(f"will refuse it, since .*{reason}", output) if reason else "will refuse it" not in output, f"{name}: {output}"


def main(binary: str) -> None:
    issue_all()
    check_clients(binary)
    for check, kinds in ((check_broker, BROKERS), (check_node, NODES)):
        for name, kind in kinds.items():
            check(binary, name, kind.reason)
            print("ok   ", name, flush=True)


if __name__ == "__main__":
    server = os.path.abspath(sys.argv[1])
    os.umask(0o077)
    with tempfile.TemporaryDirectory() as directory, contextlib.chdir(directory):
        main(server)
