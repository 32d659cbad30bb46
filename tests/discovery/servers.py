"""Servers that know the addresses of nodes, as far as a broker asks them: the interfaces of AWS and Kubernetes, both with the
names, ports and certificates of the real ones."""

import hashlib
import hmac
import json
import os
import ssl
import subprocess
import threading
import urllib.parse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

METADATA, API_SERVER = "169.254.169.254", "10.96.0.1"
REGION = "eu-west-1"
EC2 = f"ec2.{REGION}.amazonaws.com"
ROLE = {"AccessKeyId": "ASIAEXAMPLE", "SecretAccessKey": "a secret/key+", "Token": "a session==",
        "Expiration": "2999-01-01T00:00:00Z"}
ACCOUNT = "/run/secrets/kubernetes.io/serviceaccount"


def certificates(folder):
    """An authority, and a certificate of its for both servers. Returns the path of the authority's own."""
    def openssl(*arguments):
        subprocess.run(["openssl", *arguments], cwd=folder, check=True, capture_output=True)

    new = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes"]
    openssl("req", "-x509", *new, "-keyout", "ca.key", "-out", "ca.crt", "-subj", "/CN=authority")
    openssl("req", *new, "-keyout", "server.key", "-out", "server.csr", "-subj", "/CN=server")
    with open(os.path.join(folder, "names"), "w") as file:
        file.write(f"subjectAltName=DNS:{EC2},IP:{API_SERVER}\nbasicConstraints=CA:FALSE\n")
    openssl("x509", "-req", "-in", "server.csr", "-CA", "ca.crt", "-CAkey", "ca.key", "-CAcreateserial",
            "-extfile", "names", "-out", "server.crt")
    return os.path.join(folder, "ca.crt")


def serve(address, port, handler, folder=None):
    server = ThreadingHTTPServer((address, port), handler)
    if folder:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(os.path.join(folder, "server.crt"), os.path.join(folder, "server.key"))
        server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def answer(self, status, body, kind="text/plain"):
        body = body.encode()
        self.send_response(status)
        self.send_header("Content-Type", kind)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


class Aws:
    """Virtual machines: (address, state, value of the tag `cluster`)."""

    def __init__(self, folder, address):
        self.machines, aws = [], self

        class Metadata(Handler):
            def do_PUT(self):
                is_asked = self.path == "/latest/api/token" and self.headers["X-aws-ec2-metadata-token-ttl-seconds"]
                self.answer(200 if is_asked else 400, "a token")

            def do_GET(self):
                data = "/latest/meta-data/"
                known = {
                    data + "placement/region": REGION,
                    data + "iam/security-credentials/": "broker",
                    data + "iam/security-credentials/broker": json.dumps(ROLE),
                }
                allowed = self.headers["X-aws-ec2-metadata-token"] == "a token"
                self.answer(200 if allowed and self.path in known else 401, known.get(self.path, ""))

        class Ec2(Handler):
            def do_POST(self):
                body = self.rfile.read(int(self.headers["Content-Length"]))
                if self.headers["Authorization"] != signature(self.headers, body):
                    return self.answer(403, "<Response><Errors><Error><Code>SignatureDoesNotMatch</Code></Error></Errors></Response>")
                asked = {key: value[0] for key, value in urllib.parse.parse_qs(body.decode()).items()}
                self.answer(200, aws.describe(asked), "text/xml;charset=UTF-8")

        serve(METADATA, 80, Metadata)
        serve(address, 443, Ec2, folder)

    def describe(self, asked):
        """One machine on each page."""
        assert (asked["Action"], asked["Filter.1.Name"]) == ("DescribeInstances", "tag:cluster")
        assert asked["Filter.2.Name"] == "instance-state-name"
        states = {value for key, value in asked.items() if key.startswith("Filter.2.Value.")}
        found = [address for address, state, tag in self.machines if state in states and tag == asked["Filter.1.Value.1"]]
        page = int(asked.get("NextToken", "0"))
        items = "".join(
            f"<item><reservationId>r-1</reservationId><groupSet/><instancesSet><item><instanceId>i-{page}</instanceId>"
            f"<privateIpAddress>{address}</privateIpAddress><networkInterfaceSet><item><privateIpAddress>192.0.2.1"
            "</privateIpAddress></item></networkInterfaceSet></item></instancesSet></item>" for address in found[page:page + 1])
        more = f"<nextToken>{page + 1}</nextToken>" if page + 1 < len(found) else ""
        return ('<?xml version="1.0" encoding="UTF-8"?>\n'
                '<DescribeInstancesResponse xmlns="http://ec2.amazonaws.com/doc/2016-11-15/">'
                f"<requestId>1</requestId><reservationSet>{items}</reservationSet>{more}</DescribeInstancesResponse>")


def signature(headers, body):
    """What the header `Authorization` must be: Signature Version 4 with the credentials of the role."""
    time, names = headers["X-Amz-Date"], ["host", "x-amz-content-sha256", "x-amz-date", "x-amz-security-token"]
    if headers["X-Amz-Security-Token"] != ROLE["Token"]:
        return None
    lines = "".join(f"{name}:{headers[name]}\n" for name in names)
    request = f"POST\n/\n\n{lines}\n{';'.join(names)}\n{hashlib.sha256(body).hexdigest()}"
    scope = [time[:8], REGION, "ec2", "aws4_request"]
    text = f"AWS4-HMAC-SHA256\n{time}\n{'/'.join(scope)}\n{hashlib.sha256(request.encode()).hexdigest()}"
    key = b"AWS4" + ROLE["SecretAccessKey"].encode()
    for part in scope + [text]:
        key = hmac.new(key, part.encode(), hashlib.sha256).digest()
    return (f"AWS4-HMAC-SHA256 Credential={ROLE['AccessKeyId']}/{'/'.join(scope)}, "
            f"SignedHeaders={';'.join(names)}, Signature={key.hex()}")


class KubernetesApi:
    """Pods with the label `app=chronik`: their addresses by name, `None` if they have none yet."""

    def __init__(self, folder):
        self.pods, api = {}, self
        os.makedirs(ACCOUNT, exist_ok=True)
        with open(os.path.join(folder, "ca.crt")) as authority:
            account = {"token": "a token", "namespace": "kafka", "ca.crt": authority.read()}
        for name, text in account.items():
            with open(os.path.join(ACCOUNT, name), "w") as file:
                file.write(text)

        class Server(Handler):
            def do_GET(self):
                if self.headers["Authorization"] != "Bearer a token":
                    return self.answer(401, "{}")
                if self.path != "/api/v1/namespaces/kafka/pods?labelSelector=app%3Dchronik":
                    return self.answer(404, "{}")
                status = {None: {"phase": "Pending"}}
                items = [
                    {"metadata": {"name": name}, "status": status.get(address, {"phase": "Running", "podIP": address})}
                    for name, address in api.pods.items()]
                self.answer(200, json.dumps({"kind": "PodList", "apiVersion": "v1", "items": items}), "application/json")

        serve(API_SERVER, 443, Server, folder)
