"""The object stores. Each has one empty bucket, the `variables` that lead a broker to it, and `objects()`.

That returns the keys in the bucket, each with a value that changes with the contents. It does without the client of the broker.
"""

import base64
import email.utils
import hashlib
import hmac
import json
import os
import pathlib
import time
import urllib.parse
from xml.etree import ElementTree

import stubs
from harness import equal, free_port, installed, request, wait_until

BUCKET = "backup"
KEY, SECRET = "dummy-key", "dummy-secret"


def s3_variables(url, key=KEY):
    place = {"OBJECT_STORE_BACKEND": "s3", "S3_BUCKET": BUCKET, "S3_ENDPOINT": url}
    return place | ({"AWS_ACCESS_KEY_ID": key, "AWS_SECRET_ACCESS_KEY": SECRET} if key else {})


def signed(key, text):
    return hmac.digest(key, text.encode(), "sha256")


def parsed(answer):
    equal(answer[0], 200, f"the status of {answer[1]}")
    return ElementTree.fromstring(answer[1])


class Seaweed:
    def __init__(self, world):
        identity = {"name": "test", "credentials": [{"accessKey": KEY, "secretKey": SECRET}], "actions": ["Admin"]}
        (world.folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
        (world.folder / "weed").mkdir()
        ports = {f"{part}.port{kind}": free_port() for part in ("master", "volume", "filer", "s3") for kind in ("", ".grpc")}
        flags = """-dir=weed -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -master.peers=none
            -master.volumeSizeLimitMB=256 -volume.max=64 -volume.preStopSeconds=0 -volume.minFreeSpace=0
            -filer -filer.localSocket=weed/filer.sock -s3 -s3.port.iceberg=0 -s3.localSocket=weed/s3.sock -s3.config=s3.json"""
        command = [installed("weed"), "server", *flags.split(), *(f"-{name}={port}" for name, port in ports.items())]
        # It makes these sockets in /tmp whatever it is told, and leaves them there when it is killed.
        for part in ("master", "volume", "filer", "s3"):
            world.callback(pathlib.Path(f"/tmp/seaweedfs-{part}-grpc-{ports[f'{part}.port.grpc']}.sock").unlink, missing_ok=True)
        process = world.start("weed", command, {"HOME": str(world.folder)})
        self.port = ports["s3.port"]
        self.variables = s3_variables(f"http://127.0.0.1:{self.port}")
        wait_until("SeaweedFS creates a bucket", lambda: process.must_run() or self.ask("PUT", f"/{BUCKET}")[0] in (200, 409))

    def ask(self, method, path, query=None):
        """With a signature of version 4."""
        moment, nothing = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()), hashlib.sha256().hexdigest()
        query = urllib.parse.urlencode(sorted((query or {}).items()), quote_via=urllib.parse.quote)
        headers = {"host": f"127.0.0.1:{self.port}", "x-amz-content-sha256": nothing, "x-amz-date": moment}
        names, scope = ";".join(headers), f"{moment[:8]}/us-east-1/s3/aws4_request"
        whole = "\n".join([method, path, query, *(f"{name}:{value}" for name, value in headers.items()), "", names, nothing])
        key = f"AWS4{SECRET}".encode()
        for part in [*scope.split("/"), f"AWS4-HMAC-SHA256\n{moment}\n{scope}\n{hashlib.sha256(whole.encode()).hexdigest()}"]:
            key = signed(key, part)
        headers["Authorization"] = f"AWS4-HMAC-SHA256 Credential={KEY}/{scope}, SignedHeaders={names}, Signature={key.hex()}"
        return request(self.port, method, f"{path}?{query}", headers)

    def buckets(self):
        return [name.text for name in parsed(self.ask("GET", "/")).findall(".//{*}Bucket/{*}Name")]

    def objects(self):
        found, query = {}, {"list-type": "2"}
        while True:
            page = parsed(self.ask("GET", f"/{BUCKET}", query))
            found |= {one.findtext("{*}Key"): one.findtext("{*}ETag") for one in page.findall("{*}Contents")}
            query["continuation-token"] = page.findtext("{*}NextContinuationToken")
            if not query["continuation-token"]:
                return found


class Azurite:
    ACCOUNT = "dummy"

    def __init__(self, world):
        self.port, key = free_port(), base64.b64encode(SECRET.encode()).decode()
        flags = f"--blobHost 127.0.0.1 --blobPort {self.port} --disableTelemetry --inMemoryPersistence --silent"
        variables = {"PATH": os.environ["PATH"], "HOME": str(world.folder), "AZURITE_ACCOUNTS": f"{self.ACCOUNT}:{key}"}
        process = world.start("azurite", [installed("azurite"), *flags.split(), "--skipApiVersionCheck"], variables)
        self.variables = {
            "OBJECT_STORE_BACKEND": "azure",
            "AZURE_CONTAINER": BUCKET,
            "AZURE_STORAGE_ACCOUNT_NAME": self.ACCOUNT,
            "AZURE_STORAGE_ACCOUNT_KEY": key,
            # Azurite cannot list from a given key on. In this mode, the client skips the earlier ones itself.
            "AZURE_STORAGE_USE_EMULATOR": "true",
            "AZURITE_BLOB_STORAGE_URL": f"http://127.0.0.1:{self.port}",
        }
        wait_until("Azurite creates a container", lambda: process.must_run() or self.ask("PUT", {})[0] in (201, 409))

    def ask(self, method, query):
        """About the container, signed with the shared key."""
        path, query = f"/{self.ACCOUNT}/{BUCKET}", {**query, "restype": "container"}
        headers = {"x-ms-date": email.utils.formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
        lines = [method, *[""] * 11, *(f"{name}:{value}" for name, value in headers.items()), f"/{self.ACCOUNT}{path}"]
        lines += [f"{name}:{value}" for name, value in sorted(query.items())]
        signature = base64.b64encode(signed(SECRET.encode(), "\n".join(lines))).decode()
        headers["Authorization"] = f"SharedKey {self.ACCOUNT}:{signature}"
        return request(self.port, method, f"{path}?{urllib.parse.urlencode(query)}", headers)

    def objects(self):
        found, query = {}, {"comp": "list"}
        while True:
            page = parsed(self.ask("GET", query))
            found |= {one.findtext("Name"): one.findtext("Properties/Etag") for one in page.iter("Blob")}
            query["marker"] = page.findtext("NextMarker")
            if not query["marker"]:
                return found


class Stubbed:
    def __init__(self, world, condition):
        self.stub = world.enter_context(stubs.Bucket(BUCKET, condition))

    def objects(self):
        with self.stub.lock:
            return dict(self.stub.objects)


class GcsStub(Stubbed):
    def __init__(self, world):
        super().__init__(world, stubs.Bucket.GCS)
        account = world.folder / "account.json"
        account.write_text(json.dumps({"private_key": "", "private_key_id": "", "client_email": "", "disable_oauth": True}))
        self.variables = {"OBJECT_STORE_BACKEND": "gcs", "GCS_BUCKET": BUCKET, "GOOGLE_SERVICE_ACCOUNT": str(account)}
        self.variables["CHRONIK_OBJECT_STORE_ENDPOINT"] = self.stub.url


class S3Stub(Stubbed):
    def __init__(self, world, honours_conditions=True):
        super().__init__(world, stubs.Bucket.S3 if honours_conditions else None)
        self.variables = s3_variables(self.stub.url)

    def requests_with(self, key):
        return [one for one in self.stub.requests if f"Credential={key}/" in one.headers.get("Authorization", "")]


class Folder:
    def __init__(self, world):
        self.path = world.folder / BUCKET
        self.path.mkdir()
        self.variables = {"OBJECT_STORE_BACKEND": "local", "OBJECT_STORE_PATH": str(self.path)}

    def objects(self):
        found = {}
        for folder, _, names in os.walk(self.path):
            # A file has a # in its name while it is written.
            for path in (os.path.join(folder, name) for name in names if "#" not in name):
                try:
                    found[os.path.relpath(path, self.path)] = os.stat(path).st_mtime_ns
                except FileNotFoundError:
                    pass
        return found
