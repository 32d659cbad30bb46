"""Small HTTP servers in this process: a bucket, the agent that gives credentials to a pod, and a metadata service."""

import collections
import datetime
import hashlib
import http.server
import json
import re
import threading
import urllib.parse
from xml.etree import ElementTree

Request = collections.namedtuple("Request", "method path query headers body")


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def respond(self):
        url, length = urllib.parse.urlsplit(self.path), int(self.headers.get("Content-Length", 0))
        query = dict(urllib.parse.parse_qsl(url.query, keep_blank_values=True))
        request = Request(self.command, urllib.parse.unquote(url.path), query, self.headers, self.rfile.read(length))
        if self.server.is_down or len(request.body) < length:
            self.close_connection = True
            return
        special = "list-type" in query and self.server.on_list(query)
        with self.server.lock:
            self.server.requests.append(request._replace(body=None))
            status, headers, body = special or self.server.answer(request)
        self.send_response(status)
        for name, value in {**headers, "Content-Length": len(body)}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = respond


class Stub(http.server.ThreadingHTTPServer):
    """Keeps all `requests`. While it `is_down`, it closes each connection without an answer.

    `on_list` gets the query of each listing, and may wait or return another response.
    """

    request_queue_size = 128

    def __init__(self, host="127.0.0.1"):
        super().__init__((host, 0), Handler)
        self.url, self.on_list = f"http://{host}:{self.server_port}", lambda _: None
        self.lock, self.requests, self.is_down = threading.Lock(), [], False
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def process_request_thread(self, request, client_address):
        # Nodes are killed in the middle of their requests.
        try:
            self.finish_request(request, client_address)
        except ConnectionError:
            pass
        finally:
            self.shutdown_request(request)


def error(status, code):
    return status, {}, f"<Error><Code>{code}</Code><Message>said by the stub</Message></Error>".encode()


class Metadata(Stub):
    def answer(self, _):
        return error(404, "NotFound")


class Agent(Stub):
    """Gives `key` to those who show `token`, as at EKS. The credentials last a minute, so clients ask again soon."""

    def __init__(self, token, key):
        self.token, self.key = token, key
        super().__init__()

    def answer(self, request):
        if request.headers["Authorization"] != self.token:
            return error(401, "Unauthorized")
        end = datetime.datetime.now(datetime.UTC) + datetime.timedelta(minutes=1)
        given = {"AccessKeyId": self.key, "SecretAccessKey": "dummy", "Token": f"token-of-{self.key}"}
        return 200, {}, json.dumps({**given, "Expiration": end.isoformat()}).encode()


class Bucket(Stub):
    """One bucket with the XML API of Google Cloud Storage or of S3. It checks no signatures."""

    # The header that forbids overwriting.
    GCS, S3 = ("x-goog-if-generation-match", "0"), ("If-None-Match", "*")
    # Short, so that clients must ask for further pages.
    PAGE = 20

    def __init__(self, name, condition, host="127.0.0.1"):
        """Without a condition, it overwrites whatever a request says."""
        self.name, self.condition, self.objects = name, condition, {}
        super().__init__(host)

    def answer(self, request):
        name, _, key = request.path[1:].partition("/")
        if name != self.name:
            return error(404, "NoSuchBucket")
        match request.method:
            case "GET" if not key:
                return self.list(request.query)
            case "POST" if "delete" in request.query and self.condition != self.GCS:
                return self.delete_many(request.body)
            case "PUT":
                return self.put(key, request)
            case "GET" | "HEAD" | "DELETE" if key not in self.objects:
                return error(404, "NoSuchKey")
            case "GET" | "HEAD":
                return self.get(key, request.headers["Range"])
            case "DELETE":
                del self.objects[key]
                return 204, {}, b""
        return error(400, "InvalidArgument")

    def headers(self, key):
        tag = hashlib.sha256(self.objects[key]).hexdigest()[:32]
        return {"ETag": f'"{tag}"', "Last-Modified": "Thu, 01 Jan 2026 00:00:00 GMT", "x-goog-generation": "1"}

    def put(self, key, request):
        if key in self.objects and self.condition and request.headers[self.condition[0]] == self.condition[1]:
            return error(412, "PreconditionFailed")
        self.objects[key] = request.body
        return 200, self.headers(key), b""

    def get(self, key, wanted):
        data = self.objects[key]
        if not wanted:
            return 200, self.headers(key), data
        first, last = map(int, re.fullmatch(r"bytes=(\d+)-(\d+)", wanted).groups())
        if first >= len(data):
            return error(416, "InvalidRange")
        last = min(last, len(data) - 1)
        return 206, {**self.headers(key), "Content-Range": f"bytes {first}-{last}/{len(data)}"}, data[first:last + 1]

    def list(self, query):
        after = query.get("continuation-token") or query.get("start-after", "")
        keys = sorted(key for key in self.objects if key.startswith(query.get("prefix", "")) and key > after)
        time = "<LastModified>2026-01-01T00:00:00Z</LastModified>"
        text = "".join(
            f"<Contents><Key>{key}</Key><Size>{len(self.objects[key])}</Size>{time}</Contents>" for key in keys[:self.PAGE])
        if len(keys) > self.PAGE:
            text += f"<NextContinuationToken>{keys[self.PAGE - 1]}</NextContinuationToken>"
        return 200, {}, f"<ListBucketResult>{text}</ListBucketResult>".encode()

    def delete_many(self, body):
        keys = [key.text for key in ElementTree.fromstring(body).findall(".//{*}Key")]
        for key in keys:
            self.objects.pop(key, None)
        text = "".join(f"<Deleted><Key>{key}</Key></Deleted>" for key in keys)
        return 200, {}, f"<DeleteResult>{text}</DeleteResult>".encode()
