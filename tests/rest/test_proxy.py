"""The manual and the Python client work behind a real nginx."""

import contextlib
import json
import random
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import httpx
import pytest
import test_conformance
from harness import member as members
from harness.member import Member
from harness.ports import free_ports
from harness.programs import ROOT, background, tool, wait_for
from kvfleet import Operation, Refused, Unexpected
from rest import test_guide

pytestmark = pytest.mark.interop


@dataclass(frozen=True)
class Proxied:
    """One member, by three addresses."""

    direct: Member
    #: nginx with its defaults, `gzip on`, and HTTP/1.1 for exports.
    default: Member
    #: nginx that compresses every response and normalizes paths.
    rewriting: Member


@contextlib.contextmanager
def nginx(member: Member) -> Iterator[Proxied]:
    """Runs nginx on loopback in front of a member."""
    default, rewriting = free_ports(2)
    upstream = httpx.URL(member.url)
    config = (ROOT / "clients/conformance/nginx.conf").read_text().replace("127.0.0.1:MEMBER_PORT", f"{upstream.host}:{upstream.port}")
    with tempfile.TemporaryDirectory(prefix="kvfleet-nginx-") as directory:
        file = Path(directory, "nginx.conf")
        file.write_text(config.replace("DEFAULT_PORT", str(default)).replace("REWRITING_PORT", str(rewriting)))
        proxied = Proxied(member, *(Member(f"http://127.0.0.1:{port}", member.tokens) for port in (default, rewriting)))
        with background([tool("nginx"), "-p", directory, "-c", file]):
            wait_for("nginx", lambda: httpx.get(proxied.rewriting.url, trust_env=False), retry_on=httpx.TransportError)
            yield proxied


@pytest.fixture(scope="module")
def proxied(member):
    with nginx(member) as addresses:
        yield addresses


@pytest.fixture(params=["default", "rewriting"])
def client(proxied, request):
    with getattr(proxied, request.param).client("acme") as client:
        client.delete_range("", all=True)
        yield client


@pytest.fixture
def http(proxied):
    with proxied.default.http("acme") as http:
        yield http


@pytest.mark.parametrize("scenario", test_conformance.SCENARIOS)
def test_scenario(proxied, scenario):
    test_conformance.test_scenario(proxied.rewriting, scenario)


def test_every_example_of_the_manual_works(tmp_path):
    with members.alone(tmp_path, "--dev") as member, nginx(member) as proxied:
        test_guide.test_every_line_works_as_printed(test_guide.run(proxied.default, tmp_path, ROOT / "docs/api"))


def test_a_conditional_write_does_not_bring_a_deleted_record_back(client, http):
    written = client.put("page", "<p>hello</p>" * 10, content_type="text/html")
    assert http.get("keys/page").headers["etag"] == f'W/"{written.revision}"'
    item = client.get("page")
    assert item.revision == client.get("page", consistency="any").revision == written.revision
    client.delete("page")
    with pytest.raises(Refused, match="precondition-failed"):
        client.put("page", "again", if_revision=item.revision)


def test_the_tag_that_nginx_sent_serves_for_conditions(http):
    http.put("keys/tagged", content="<p>hello</p>" * 10, headers={"content-type": "text/html"})
    tag = http.get("keys/tagged").headers["etag"]
    assert http.get("keys/tagged", headers={"if-none-match": tag}).status_code == 304
    assert http.put("keys/tagged", content="new", headers={"if-match": tag}).status_code == 412
    condition = {"kv-if-revision": tag.removeprefix("W/").strip('"')}
    assert [http.put("keys/tagged", content="new", headers=condition).status_code for _ in range(2)] == [204, 412]


def test_the_longest_key_and_the_largest_value_pass(client):
    key, value = "\U0001f511" * 512, random.Random(1).randbytes(1 << 20)
    client.put(key, value, meta={"note": "n" * 1_000})
    assert client.get(key).value == value


def test_an_import_of_any_size_passes_the_limit_on_bodies(client):
    assert client.import_records(Operation.put(f"big/{number}", "x" * 400_000) for number in range(7)).imported == 7
    assert client.import_records(client.export_records()).imported == 7


def test_a_body_above_the_limit_of_the_proxy_is_an_error_that_names_the_setting(client):
    with pytest.raises(Unexpected, match="client_max_body_size") as raised:
        client.batch(Operation.put(str(number), "x" * 400_000) for number in range(3))
    assert (raised.value.status, raised.value.outcome) == (413, "not-applied")


@pytest.mark.parametrize("route", ["default", "rewriting"])
@pytest.mark.parametrize("accept", ["application/x-ndjson", "text/event-stream"])
def test_a_stream_delivers_each_change_at_once(proxied, http, route, accept):
    url = f"{getattr(proxied, route).endpoint('acme')}/changes?prefix=live"
    with http.stream("GET", url, headers={"accept": accept}) as response:
        events = (json.loads(line.removeprefix("data: ")) for line in response.iter_lines() if "{" in line)
        assert next(events)["type"] == "bookmark"
        revision = int(http.put("keys/live", content="1").headers["kv-revision"])
        assert next(event for event in events if event["type"] == "put")["revision"] == revision


def test_kv_metadata_carries_names_that_nginx_drops_as_headers(http):
    meta = {"owner_id": "7", "a.b": "c"}
    assert http.put("keys/meta", content="1", headers={"kv-metadata": json.dumps(meta), "kv-meta-team": "x"}).is_success
    assert http.get("keys/meta?view=item").json()["meta"] == {**meta, "team": "x"}
    assert http.get("keys/meta").headers["kv-meta-owner_id"] == "7"
    assert http.patch("keys/meta", headers={"kv-metadata": '{"a.b":""}'}).json()["meta"] == {"owner_id": "7", "team": "x"}


@pytest.mark.parametrize("text", ["a=b", "[]", "null", '{"a":1}', '{"A":"1"}', '{"a":"1\\n"}', '{"a":"1","a":"2"}', '{"team":"y"}'])
def test_invalid_kv_metadata_is_refused(http, text):
    response = http.put("keys/invalid", content="1", headers={"kv-metadata": text, "kv-meta-team": "x"})
    assert (response.status_code, response.json()["pointer"]) == (400, "KV-Metadata")
    assert http.get("keys/invalid").status_code == 404
