"""`--otlp-endpoint`: what a collector gets. (covers row 25)

In: requests with and without a recorded trace. Out: spans and figures, read by OpenTelemetry's own message types. Absent: a whole collector.
"""

import base64
import contextlib
import http.server
import queue
import threading

import httpx
from google.protobuf import json_format
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import ExportMetricsServiceRequest
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

from harness import member as members
from harness.ports import free_ports

TRACE, PARENT = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
MESSAGES = {"/v1/traces": ExportTraceServiceRequest, "/v1/metrics": ExportMetricsServiceRequest}


@contextlib.contextmanager
def collector():
    """A port that reads each message strictly: an unknown field or a wrong type is an error. Gives its address and the messages."""
    taken: queue.Queue = queue.Queue()

    class Collector(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            try:
                assert self.headers["Content-Type"] == "application/json"
                taken.put(json_format.Parse(body, MESSAGES[self.path]()))
            except Exception as error:
                taken.put(error)
            self.send_response(200)
            self.send_header("Content-Length", "2")
            self.end_headers()
            self.wfile.write(b"{}")

        def log_message(self, *_):
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Collector) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}", taken
        server.shutdown()


def await_message(taken: queue.Queue, wanted: type):
    while True:
        message = taken.get(timeout=members.PATIENCE)
        if isinstance(message, Exception):
            raise message
        if isinstance(message, wanted):
            return message


def plain(attributes) -> dict:
    return {attribute.key: getattr(attribute.value, attribute.value.WhichOneof("value")) for attribute in attributes}


def test_a_collector_gets_the_spans_of_recorded_traces_and_all_figures(tmp_path):
    with collector() as (address, taken), members.alone(tmp_path, "--dev", f"--otlp-endpoint={address}") as member:
        headers = {"Authorization": f"Bearer {member.tokens['demo']}"}
        key = f"{member.endpoint('demo')}/keys/none"
        for flags in ("00", "01"):
            answer = httpx.get(key, headers=headers | {"traceparent": f"00-{TRACE}-{PARENT}-{flags}"})
            assert answer.status_code == 404
        (span,) = await_message(taken, ExportTraceServiceRequest).resource_spans[0].scope_spans[0].spans
        kinds = {}
        # The first figures may be from before the first request.
        while "kvfleet_http_requests" not in kinds:
            figures = await_message(taken, ExportMetricsServiceRequest).resource_metrics[0]
            kinds = {metric.name: metric.WhichOneof("data") for metric in figures.scope_metrics[0].metrics if metric.WhichOneof("data")}
    assert plain(figures.resource.attributes)["service.name"] == "kvnode"
    assert kinds["process_resident_memory_bytes"] == "gauge"
    assert kinds["kvfleet_http_requests"] == "sum"
    assert kinds["kvfleet_http_request_duration_seconds"] == "histogram"
    assert (kinds["kvfleet_cpu_throttled_seconds"], kinds["kvfleet_log_flush_pending_seconds"]) == ("sum", "gauge")
    (flush,) = [metric for metric in figures.scope_metrics[0].metrics if metric.name == "kvfleet_log_flush_duration_seconds"]
    (point,) = flush.histogram.data_points
    assert 0 < point.count == sum(point.bucket_counts)
    assert len(point.bucket_counts) == len(point.explicit_bounds) + 1
    assert span.name == "GET /api/v1/tenants/{tenant}/keys/{key}"
    assert span.kind == span.SPAN_KIND_SERVER
    assert 0 < span.start_time_unix_nano < span.end_time_unix_nano
    wanted = {"http.response.status_code": 404, "kvfleet.tenant": "demo", "error.type": "key-not-found"}
    assert wanted.items() <= plain(span.attributes).items()
    # The span that the answer names.
    assert answer.headers["traceparent"].split("-")[2] == _hexadecimal(span.span_id)
    assert (_hexadecimal(span.trace_id), _hexadecimal(span.parent_span_id)) == (TRACE, PARENT)


def _hexadecimal(id_: bytes) -> str:
    """OTLP writes ids in hexadecimal digits, where protobuf's JSON has base64: undone, they are there again."""
    return base64.b64encode(id_).decode()


def test_a_member_serves_without_its_collector(tmp_path):
    (port,) = free_ports(1)
    with members.alone(tmp_path, "--dev", f"--otlp-endpoint=http://127.0.0.1:{port}") as member, member.client("demo") as client:
        assert client.put("a", "1").revision > 0
