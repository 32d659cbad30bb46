"""Stopping and restarting nodes."""

import contextlib
import socket
import ssl
import threading

import stubs
from harness import contains, equal, wait_until

from checks import check


@check("stopping#Maintenance mode", "stopping#Stopping nodes")
def maintenance(cluster, recipe, restart):
    recipe.step()
    wait_until("node 2 leads nothing", lambda: (it := cluster.members()[2])["maintenance"] and not it["leads"])
    recipe.step()
    wait_until("the maintenance has ended", lambda: not cluster.members()[2]["maintenance"])
    before = cluster.nodes[2].pid()
    restart.run()
    assert cluster.nodes[2].pid() != before
    cluster.await_sync()


@contextlib.contextmanager
def packets():
    """Collects all that the test's own network carries."""
    seen, done = bytearray(), threading.Event()
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3)) as tap:

        def collect():
            while not done.is_set():
                seen.extend(tap.recv(2048))

        thread = threading.Thread(target=collect, daemon=True)
        thread.start()
        try:
            yield seen
        finally:
            done.set()
            thread.join()


@check("upgrading#Rolling upgrade or restart", scripts=["rolling-restart"])
def rolling_restart(cluster, recipe):
    shell, before = recipe.shell, {it.pid() for it in cluster.running()}
    as_user = "setpriv --reuid chronik --regid chronik --clear-groups"
    equal(recipe.step({"sudo -u chronik": as_user, "/etc/chronik/": ""}).count("# valid"), 3, "the valid configurations")
    shell.write("spy/curl", '#!/bin/sh\necho "$@" >>~/arguments\nexec /usr/bin/curl "$@"\n')
    shell.run("rm .curlrc; chmod +x spy/curl; PATH=~/spy:$PATH")
    with packets() as seen:
        # The first recipe is for plaintext ports, so here it must say what to change.
        contains(shell.run(f"PATIENCE=1 {recipe.take()}", code=1), "admin_port")
        for address in ("node2:9404", "http://node2:9094"):
            contains(shell.run(f"PATIENCE=1 deploy/rolling-restart false {address}", code=1), "admin_port")
        contains(shell.run("SSL_CERT_FILE= deploy/rolling-restart false node2:9094", code=1), "SSL_CERT_FILE")
        shell.write("wrong-token", "this-is-not-the-token")
        for token in ("", "wrong-token"):
            contains(shell.run(f"CHRONIK_ADMIN_TOKEN_FILE={token} deploy/rolling-restart false node1:9094", code=1), "needs valid credentials")
        shell.run("deploy/rolling-restart 'exit 7' node1:9094", code=7)
    shell.run("unset ${!CHRONIK_@} SSL_CERT_FILE")
    contains(recipe.step(), "restarted 3 brokers; all replicas are in sync\n")
    equal(before & {it.pid() for it in cluster.running()}, set(), "the brokers that were not restarted")
    for public in (seen, (shell.directory / "arguments").read_bytes()):
        assert b"/health/port" in public
        assert (cluster.directory / "certs/admin-token").read_bytes().strip() not in public, "the token was exposed"


@check()
def restart_as_user(cluster):
    """The user is in .curlrc, and has no admin token."""
    cluster.add_user("operator")
    shell, restart = cluster.shell("operator"), "deploy/rolling-restart 'ssh $HOST systemctl restart chronik' node3:9094"
    shell.write(".curlrc", "netrc")
    contains(shell.run(restart, code=1), "needs an ACL that allows Describe")
    cluster.ask("acl create --principal operator --operation describe,alter --cluster")
    wait_until("the ACL applies", lambda: shell.run("curl -fs https://node3:9094/cluster/status"), AssertionError)
    with packets() as seen:
        contains(shell.run(restart), "restarted 1 brokers")
    assert b"/health/port" in seen and b"Authorization" not in seen, "the password was exposed"


class Gateway(stubs.Stub):
    def answer(self, _):
        return 200, {}, b"{}"


@check()
def client_certificate(cluster):
    """The admin port never demands one, so a stub stands for a proxy that does."""
    shell, certs = cluster.shell(), cluster.directory / "certs"
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=certs / "ca.pem")
    context.load_cert_chain(cluster.directory / "nodes/node1/certs/node.pem")
    context.verify_mode = ssl.CERT_REQUIRED
    with Gateway() as gateway:
        gateway.socket = context.wrap_socket(gateway.socket, server_side=True)
        for options, code in (("", 1), ("cert = nodes/node1/certs/node.pem", 7)):
            shell.write(".curlrc", options)
            shell.run(f"PATIENCE=0 deploy/rolling-restart 'exit 7' https://localhost:{gateway.server_port}", code)
