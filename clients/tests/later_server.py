"""A proxy that makes a member look like one of a later release: every JSON object in a response gets an unknown field.

Usage: `later_server.py PORT MEMBER_PORT [--new-codes]`. With `--new-codes`, every error code and outcome also gets the prefix `new-`.
It needs only the standard library, because the Rust client's tests start it too.
"""

import contextlib
import http.client
import http.server
import json
import re
import sys

#: Fields that hold a tenant's own data.
DATA = {"value", "meta"}
ADDED = '"added_later":{"list":[1,null]}'
TOKEN = re.compile(r'"[^"\\]*(?:\\.[^"\\]*)*"|[{}\[\]:,]')
HOP_BY_HOP = {"connection", "content-length", "transfer-encoding", "accept-encoding"}


def extend(text):
    """Adds a field to every object outside a tenant's data. It edits the text, so that numbers keep their digits."""
    pieces, copied = [], 0
    # For each open object or array: whether it is a tenant's data.
    is_data = [False]
    name, previous = None, ""
    for found in TOKEN.finditer(text):
        token = found.group()
        if token == ":":
            name = json.loads(previous)
        elif token in ("{", "["):
            is_data.append(is_data[-1] or (previous == ":" and name in DATA))
        elif token in ("}", "]") and not is_data.pop() and token == "}":
            pieces += [text[copied : found.start()], "" if previous == "{" else ",", ADDED]
            copied = found.start()
        previous = token
    return "".join(pieces) + text[copied:]


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def forward(self):
        member = http.client.HTTPConnection("127.0.0.1", self.server.member_port)
        headers = {name: value for name, value in self.headers.items() if name.lower() not in HOP_BY_HOP}
        member.request(self.command, self.path, self.rfile.read(int(self.headers.get("content-length", 0))), headers)
        response = member.getresponse()
        self.send_response_only(response.status)
        for name, value in response.getheaders():
            if name.lower() not in HOP_BY_HOP:
                self.send_header(name, value)

        content_type = response.getheader("content-type", "")
        with contextlib.closing(member):
            if "ndjson" in content_type:
                self.forward_lines(response)
                return
            body = response.read()

        is_value = self.command == "GET" and response.getheader("kv-kind") and "item" not in content_type
        if "json" in content_type and not is_value:
            body = self.rewritten(body)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def forward_lines(self, response):
        self.send_header("connection", "close")
        self.end_headers()
        # A feed ends when its client or the member has gone.
        with contextlib.suppress(OSError, http.client.HTTPException):
            for line in response:
                self.wfile.write(self.rewritten(line))

    def rewritten(self, body):
        text = extend(body.decode())
        if self.server.new_codes:
            text = re.sub(r'("code":"|"outcome":"|/docs/errors/)', r"\1new-", text)
        return text.encode()

    do_GET = do_PUT = do_POST = do_PATCH = do_DELETE = forward


def create(port, member_port, *, new_codes=False):
    server = http.server.ThreadingHTTPServer(("127.0.0.1", port), Handler)
    server.member_port, server.new_codes = member_port, new_codes
    return server


if __name__ == "__main__":
    create(int(sys.argv[1]), int(sys.argv[2]), new_codes="--new-codes" in sys.argv).serve_forever()
