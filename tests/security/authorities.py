#!/usr/bin/env python3
"""The kinds of certificates that company authorities issue: which are admitted, and what the log says about the others.

    tests/security/authorities.py BINARY

Needs openssl. Each client has an authority of its own, which the trusted root has signed.
"""

import contextlib
import os
import socket
import ssl
import struct
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from launcher import broker, wait_until

SHOP, URI = "nameConstraints=critical,permitted;dirName:shop", "nameConstraints=critical,permitted;URI:shop.test"
POLICY, EXPLICIT = "certificatePolicies=critical,1.2.3.4", "policyConstraints=critical,requireExplicitPolicy:0"
UPN = "otherName:1.3.6.1.4.1.311.20.2.3;UTF8:a@shop.test"
OUTSIDE = "outside the name constraints"
# The authority's extensions, the client's, further options for the client, and the reason for a refusal.
KINDS = {
    "directory": (SHOP, "", "", None),
    "other-directory": (SHOP, "", "-subj /O=Other/CN=other-directory", OUTSIDE),
    "excluded-directory": (SHOP.replace("permitted", "excluded"), "", "", OUTSIDE),
    "beside-exclusion": (SHOP.replace("permitted", "excluded"), "", "-subj /O=Other/CN=beside-exclusion", None),
    "uri": (URI, "subjectAltName=URI:spiffe://shop.test/app", "", None),
    "other-uri": (URI, "subjectAltName=URI:spiffe://other.test/app", "", OUTSIDE),
    "uri-in-path": (URI, "subjectAltName=URI:spiffe://other.test/a@shop.test", "", OUTSIDE),
    "no-domains": (f"{SHOP},excluded;DNS:.test", "subjectAltName=DNS:shop.test", "", OUTSIDE),
    "mail": ("nameConstraints=critical,permitted;email:shop.test", "subjectAltName=email:a@shop.test", "", None),
    "other-mail": ("nameConstraints=critical,permitted;email:shop.test", "subjectAltName=email:a@other.test", "", OUTSIDE),
    "host.other.test": (f"{SHOP},permitted;DNS:shop.test", "", "", OUTSIDE),
    "host.shop.test": (f"{SHOP},permitted;DNS:shop.test", "keyUsage=digitalSignature", "", None),
    "signs-nothing": (f"{SHOP}\nkeyUsage=cRLSign", "", "", "wrong keyUsage"),
    "other-domain": (f"{SHOP},permitted;DNS:shop.test", "subjectAltName=DNS:other.test", "", OUTSIDE),
    "other-name": (f"{SHOP},permitted;{UPN}", f"subjectAltName={UPN}", "", "such as otherName"),
    "policy": (f"{POLICY}\n{EXPLICIT}", POLICY, "", None),
    "other-policy": (f"{POLICY}\n{EXPLICIT}", POLICY + ".5", "", "lacks a certificate policy"),
    "unknown-extension": (POLICY, "1.2.3.5=critical,ASN1:NULL", "", "unknown critical extension"),
    "any-purpose": ("", "extendedKeyUsage=anyExtendedKeyUsage", "", None),
    "server-purpose": (SHOP, "extendedKeyUsage=serverAuth", "", "not for this side"),
    "server-authority": (f"{SHOP}\nextendedKeyUsage=serverAuth", "", "", "not for this side"),
    "not-an-authority": (f"{POLICY}\nbasicConstraints=CA:FALSE", "", "", "its certificate"),
    "sha-512": ("", "", "-sha512", None),
}


def issue(name: str, issuer: str, extensions: str, options: str = "") -> None:
    Path("issue.cnf").write_text(f"[req]\ndistinguished_name=none\n[none]\n[shop]\nO=Shop\n[own]\n{extensions}\n")
    signing = f"-CA {issuer}.crt -CAkey {issuer}.key" if issuer else ""
    command = f"""openssl req -x509 -config issue.cnf -extensions own -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes
        -keyout {name}.key -out {name}.crt -subj /O=Shop/CN={name} {signing} {options}"""
    subprocess.run(command.split(), check=True, capture_output=True)


def join(target: str, *names: str) -> str:
    Path(target).write_text("".join(Path(name).read_text() for name in names))
    return target


def is_admitted(port: int, name: str) -> bool:
    context = ssl.create_default_context(cafile="root.crt")
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.load_cert_chain(join("chain.pem", f"{name}.crt", f"{name}-issuer.crt"), f"{name}.key")
    with contextlib.suppress(ssl.SSLError, ConnectionError), socket.create_connection(("127.0.0.1", port), 30) as plain, context.wrap_socket(plain, server_hostname="127.0.0.1") as tls:
        tls.sendall(struct.pack(">ihhih", 10, 18, 0, 0, 0))
        return len(tls.recv(4)) == 4
    return False


def main(binary: str) -> None:
    authority = "basicConstraints=critical,CA:TRUE"
    issue("root", "", authority)
    issue("foreign", "", authority, "-subj /O=Shop/CN=root")
    issue("unusable", "", authority, "-pkeyopt ec_paramgen_curve:secp256k1")
    issue("server", "root", f"subjectAltName=IP:127.0.0.1\n{POLICY}")
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    keystore, truststore = join("server.pem", "unusable.crt", "server.key", "server.crt"), join("trusted.pem", "root.crt", "unusable.crt")
    flags = f"--listeners SSL://127.0.0.1:{port} --ssl-keystore-location {keystore} --ssl-truststore-location {truststore} --ssl-client-auth required"
    flags += " --acls-enabled false --ssl-cipher-suites TLS_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256 --shards 1 --wal-budget-bytes 64MiB"
    for name, (own, of_client, options, _) in (kinds := KINDS | {"forged": (SHOP, POLICY, "", "its certificate")}).items():
        issue(f"{name}-issuer", "foreign" if name == "forged" else "root", f"{authority}\n{own}")
        issue(name, f"{name}-issuer", of_client, options)
    with broker(binary, *flags.split(), log="node.log") as node:
        node.await_ready()
        for warning in ('"CN=unusable,O=Shop" can verify no', '"CN=unusable,O=Shop" is not in the chain', "no suite of TLS 1.2 fits"):
            assert node.says(warning), node.log.read_text()
        for name, (*_, reason) in kinds.items():
            assert is_admitted(port, name) == (reason is None), f"{name}: {node.log.read_text()[-1000:]}"
            if reason:
                # The log has a limit on such lines.
                wait_until(f"{name}: the log says {reason}", lambda n=name, r=reason: node.says(f'{r}.*"CN={n},') or is_admitted(port, n))
            print("ok   ", name, flush=True)


if __name__ == "__main__":
    server = os.path.abspath(sys.argv[1])
    os.umask(0o077)
    with tempfile.TemporaryDirectory() as directory, contextlib.chdir(directory):
        main(server)
