"""A bucket in memory with the XML API of S3 and Google Cloud Storage, for the faults and policies that no emulator has."""

import bisect
import threading
import time
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler
from urllib.parse import parse_qsl, unquote, urlsplit

from harness.servers import Server

CREDENTIALS = {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "not-a-secret"}
#: Results of a rule: close the connection before the response, or in the middle of its body.
DROP, CUT = "drop", "cut"
PIECE_BYTES = 16 << 10


@dataclass
class Request:
    #: GET, PUT, DELETE, POST or LIST.
    verb: str
    key: str
    headers: object
    body: bytes
    target: str


def error(status, code, message=""):
    return status, f"<Error><Code>{code}</Code><Message>{message}</Message></Error>".encode()


class Bucket(Server):
    def __init__(self, tls=None):
        super().__init__(Handler, tls)
        self.lock = threading.Lock()
        self.objects, self.names, self.requests, self.transferred = {}, [], [], 0
        #: Returns None, or another response: the status, the body and any headers.
        self.rule = lambda request: None
        #: Is called with the method and the size of a body, before each of its pieces is transferred.
        self.pace = lambda verb, size: None

    def load(self, objects, age=0):
        modified = time.strftime("%FT%T.000Z", time.gmtime(time.time() - age))
        self.objects |= {name: (content, modified) for name, content in objects.items()}
        self.names = sorted(self.objects)

    def execute(self, request, query):
        if request.verb == "LIST":
            return 200, self.list(query)
        if request.verb == "PUT":
            if request.key not in self.objects:
                bisect.insort(self.names, request.key)
            self.objects[request.key] = request.body, time.strftime("%FT%T.000Z", time.gmtime())
            return 200, b""
        if request.key not in self.objects:
            return error(404, "NoSuchKey")
        if request.verb == "DELETE":
            del self.objects[request.key], self.names[bisect.bisect_left(self.names, request.key)]
            return 204, b""
        return 200, self.objects[request.key][0]

    def list(self, query):
        prefix, entries = query.get("prefix", ""), []
        after = max(prefix, query.get("start-after", ""), query.get("continuation-token", ""))
        while (index := bisect.bisect_right(self.names, after)) < len(self.names) and self.names[index].startswith(prefix):
            if len(entries) == 1000:
                entries.append(f"<NextContinuationToken>{after}</NextContinuationToken>")
                break
            after = self.names[index]
            if "delimiter" in query and "/" in after[len(prefix) :]:
                after = after[: after.index("/", len(prefix)) + 1] + "~"
                entries.append(f"<CommonPrefixes><Prefix>{after[:-1]}</Prefix></CommonPrefixes>")
            else:
                content, modified = self.objects[after]
                entries.append(f"<Contents><Key>{after}</Key><Size>{len(content)}</Size><LastModified>{modified}</LastModified></Contents>")
        return f"<ListBucketResult>{''.join(entries)}</ListBucketResult>".encode()


class Handler(BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def log_message(self, *_):
        pass

    def pieces(self, size):
        for start in range(0, size, PIECE_BYTES):
            self.server.pace(self.command, size)
            yield start, min(size, start + PIECE_BYTES)

    def respond(self):
        url, bucket, length = urlsplit(self.path), self.server, int(self.headers.get("Content-Length", 0))
        query, key = dict(parse_qsl(url.query)), unquote(url.path).removeprefix("/").partition("/")[2]
        content = b"".join(self.rfile.read(end - start) for start, end in self.pieces(length))
        request = Request("LIST" if "list-type" in query else self.command, key, self.headers, content, self.path)
        fault = bucket.rule(request) if len(request.body) == length else DROP
        with bucket.lock:
            status, body, *headers = bucket.execute(request, query) if fault in (None, CUT) else (0, b"") if fault == DROP else fault
            headers += [("ETag", '"1"'), ("Last-Modified", self.date_time_string())]
            # A client resumes an interrupted download with a range.
            if status == 200 and "Range" in self.headers:
                first, last = map(int, self.headers["Range"].removeprefix("bytes=").split("-"))
                headers.append(("Content-Range", f"bytes {first}-{last}/{len(body)}"))
                status, body = 206, body[first : last + 1]
            sent = body[: len(body) // 2] if fault == CUT else body
            bucket.requests.append(request)
            bucket.transferred += len(request.body) + len(sent)
        self.close_connection = fault in (DROP, CUT)
        if fault != DROP:
            self.send_response(status)
            for header in [("Content-Length", len(body)), *headers]:
                self.send_header(*header)
            self.end_headers()
            for start, end in self.pieces(len(sent)):
                self.wfile.write(sent[start:end])

    do_GET = do_PUT = do_POST = do_DELETE = respond
