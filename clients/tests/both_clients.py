"""Lets one test drive both Python clients, and puts a proxy with faults between a client and its member."""

import asyncio
import contextlib
import inspect
import threading
from concurrent.futures import Future
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx
from harness.programs import TIMEOUT

from kvfleet import AsyncChanges, AsyncClient, AsyncExport, AsyncLock, AsyncMirror, AsyncWatch, Client

KINDS = ["blocking", "asyncio"]


class OnLoop:
    """A blocking view of an asynchronous object. Every call runs on the event loop of another thread."""

    def __init__(self, target, loop):
        self.target = target
        self.loop = loop

    def run(self, call):
        async def on_loop():
            result = call()
            return await result if inspect.isawaitable(result) else result

        return self._view(asyncio.run_coroutine_threadsafe(on_loop(), self.loop).result(TIMEOUT))

    def _view(self, value):
        is_asynchronous = isinstance(value, (AsyncClient, AsyncChanges, AsyncWatch, AsyncExport, AsyncLock, AsyncMirror, asyncio.Event))
        return OnLoop(value, self.loop) if is_asynchronous or inspect.isasyncgen(value) else value

    def __getattr__(self, name):
        member = getattr(self.target, name)
        if not callable(member):
            return self._view(member)

        def call(*arguments, **options):
            options = {name: given.target if isinstance(given, OnLoop) else given for name, given in options.items()}
            return self.run(lambda: member(*arguments, **options))

        return call

    def __iter__(self):
        return self

    def __next__(self):
        try:
            return self.run(self.target.__anext__)
        except StopAsyncIteration:
            raise StopIteration from None

    def __enter__(self):
        return self.run(self.target.__aenter__)

    def __exit__(self, *details):
        return self.run(lambda: self.target.__aexit__(*details))


@contextlib.contextmanager
def connector(kind):
    """Yields a function with the arguments of `Client`, or with `secret`. Its clients are of this kind, and are closed at the end."""
    with contextlib.ExitStack() as opened:
        if kind == "asyncio":
            loop = opened.enter_context(contextlib.closing(asyncio.new_event_loop()))
            thread = threading.Thread(target=loop.run_forever, daemon=True)
            thread.start()
            opened.callback(thread.join)
            opened.callback(loop.call_soon_threadsafe, loop.stop)

        def connect(*arguments, secret=None, **options):
            cls = Client if kind == "blocking" else AsyncClient
            client = cls.from_secret(secret) if secret else cls(*arguments, **options)
            return opened.enter_context(client if kind == "blocking" else OnLoop(client, loop))

        yield connect


def in_thread(call):
    """Returns the future result of `call`. The thread does not keep a failed test from ending."""
    future = Future()

    def run():
        try:
            future.set_result(call())
        except Exception as error:  # noqa: BLE001 (the future raises it)
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


def is_feed(request):
    return request.url.path.endswith("/changes")


class Proxy(ThreadingHTTPServer):
    """Forwards requests to a member. `rule(request, forward)` returns the response, or None to break the connection."""

    request_queue_size = 128
    #: Whether a connection stays open after a response. Every response then needs a `Content-Length`.
    keeps_alive = False

    def __init__(self, member):
        super().__init__(("127.0.0.1", 0), _Forwarder)
        self.member = member
        self.rule = lambda request, forward: forward()
        self.requests = []
        #: Returns what the client gets for a line of a feed, or None to break the connection.
        self.feed_rule = lambda line: line
        self._stopped = threading.Event()

    def endpoint(self, tenant):
        return f"http://127.0.0.1:{self.server_port}/api/v1/tenants/{tenant}"

    def hang(self, *_):
        """A rule that neither forwards nor responds."""
        self._stopped.wait()

    def feeds(self):
        return [request for request in self.requests if is_feed(request)]

    def __enter__(self):
        threading.Thread(target=self.serve_forever, args=[0.01], daemon=True).start()
        return self

    def __exit__(self, *_):
        self._stopped.set()
        self.shutdown()
        self.server_close()


class _Forwarder(BaseHTTPRequestHandler):
    def handle_request(self):
        self.close_connection = True
        content = self.rfile.read(int(self.headers.get("content-length", 0)))
        headers = {name.lower(): text for name, text in self.headers.items()} | {"accept-encoding": "identity"}
        request = httpx.Request(self.command, self.server.member.url + self.path, headers=headers, content=content)
        request.extensions["peer"] = self.client_address
        self.server.requests.append(request)

        def forward():
            # The member speaks plain HTTP, and loading the system's certificates is slow.
            response = upstream.enter_context(httpx.HTTPTransport(verify=False)).handle_request(request)
            if not (is_feed(request) and response.is_success):
                response.read()
            return response

        # The client may have gone, and the member may have stopped during an abandoned feed.
        with contextlib.suppress(OSError, httpx.TransportError), contextlib.ExitStack() as upstream:
            if (response := self.server.rule(request, forward)) is not None:
                if self.server.keeps_alive:
                    self.protocol_version = "HTTP/1.1"
                    self.close_connection = False
                self.send_response_only(response.status_code)
                for name, value in response.headers.items():
                    if name != "transfer-encoding":
                        self.send_header(name, value)
                self.end_headers()
                if is_feed(request) and response.is_success:
                    self.forward_feed(response)
                else:
                    self.wfile.write(response.content)

    def forward_feed(self, response):
        for line in response.iter_lines():
            if (forwarded := self.server.feed_rule(line)) is None:
                return
            self.wfile.write(f"{forwarded}\n".encode() if forwarded else b"")

    do_GET = do_PUT = do_POST = do_PATCH = do_DELETE = handle_request
