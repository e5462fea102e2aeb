"""Both Python clients pass clients/conformance/faults.yaml, and survive the faults that are specific to their HTTP libraries."""

import asyncio
import contextlib
import socket
import sys
import time

import httpx
import pytest
import yaml
from harness.member import Member
from harness.ports import free_ports
from harness.programs import ROOT, TIMEOUT, background, wait_for

from both_clients import KINDS, OnLoop, Proxy, in_thread
from kvfleet import AsyncClient, Client, Refused, Unreachable, endpoints
from test_conformance import run_scenario

CONFORMANCE = ROOT / "clients/conformance"
SCENARIOS = yaml.safe_load((CONFORMANCE / "faults.yaml").read_text())


@pytest.fixture(scope="module")
def routes(member):
    """The member behind the fault proxy, and an address that never responds."""
    ports = free_ports(2)
    routes = {name: Member(f"http://127.0.0.1:{port}", member.tokens) for name, port in zip(["proxy", "dead"], ports, strict=True)}
    with background([sys.executable, CONFORMANCE / "fault_proxy.py", str(httpx.URL(member.url).port), *map(str, ports)]):
        wait_for("the proxy", lambda: set_fault(routes, "none"), retry_on=httpx.TransportError)
        yield routes


def set_fault(routes, name):
    return httpx.post(f"{routes['proxy'].url}/fault/{name}", trust_env=False, verify=False, timeout=TIMEOUT).is_success


def copies(step):
    """Yields the arguments of each copy, and the seconds until its start and its cancellation."""
    for number in range(step["copies"]):
        share = number / step["copies"]
        arguments = {name: str(number) if given == "$copy" else given for name, given in step["with"].items()}
        yield arguments, share * step.get("start_within", 0), share * step["cancel_within"] if "cancel_within" in step else None


def run_in_threads(client, step):
    def call(arguments):
        if step["call"] != "lock_and_unlock":
            return getattr(client, step["call"])(**arguments)
        with client.lock(**arguments):
            return None

    start = time.monotonic()
    results = []
    for arguments, delay, _ in copies(step):
        time.sleep(max(start + delay - time.monotonic(), 0))
        results.append(in_thread(lambda arguments=arguments: call(arguments)))
    for result in results:
        result.exception(TIMEOUT)


async def run_in_tasks(client, step):
    async def call(arguments, delay, limit):
        await asyncio.sleep(delay)
        async with asyncio.timeout(limit):
            if step["call"] != "lock_and_unlock":
                return await getattr(client, step["call"])(**arguments)
            async with client.lock(**arguments):
                return None

    await asyncio.gather(*(call(*copy) for copy in copies(step)), return_exceptions=True)


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: scenario["scenario"])
def test_scenario(member, routes, kind, scenario):
    settings = scenario["client"]

    def client_for(connect, token):
        client = connect([routes[name].endpoint(scenario.get("tenant", "acme")) for name in settings.get("endpoints", ["proxy"])], token)
        if "timeout" in settings:
            client = client.with_timeout(settings["timeout"])
        return client.repeating(settings["retries"]) if "retries" in settings else client

    def run_step(client, step):
        if "key" in step:
            # Both kinds use one member, which would replay the first response.
            step["key"] += kind
        if step["call"] == "fault":
            assert set_fault(routes, step["with"]["name"])
        elif "copies" not in step:
            return False
        elif isinstance(client, OnLoop):
            client.run(lambda: run_in_tasks(client.target, step))
        else:
            run_in_threads(client, step)
        return True

    set_fault(routes, "none")
    run_scenario(member, kind, scenario, client_for, run_step)


def test_library_never_repeats_a_write(other, proxy, proxied):
    proxy.keeps_alive = True
    proxied.get("a")
    proxy.rule = lambda request, forward: forward() and None
    with pytest.raises(Unreachable) as raised:
        proxied.repeating(0).put("a", "1")
    assert (raised.value.outcome, len(proxy.requests)) == ("unknown", 2)


def test_upload_that_makes_no_progress_fails(connect):
    with socket.create_server(("127.0.0.1", 0)) as server:
        client = connect(f"http://127.0.0.1:{server.getsockname()[1]}/api/v1/tenants/acme", "token")
        with pytest.raises(Unreachable):
            client.with_timeout(0.1).repeating(0).put("a", bytes(32 << 20))


def test_large_value_with_many_headers_passes(member, other, connect):
    client = connect(member.endpoint("acme"), member.tokens["acme"])
    value = bytes(range(256)) * 4_096
    client.put("a", value, meta={f"m{number}": "ü" for number in range(130)})
    assert client.get("a").value == value


def test_client_leaves_a_member_that_stays_unavailable(member, other, proxy, monkeypatch):
    monkeypatch.setattr(endpoints, "_ELECTION_TIME", 0.1)
    monkeypatch.setenv("KV_ENDPOINT", f"{proxy.endpoint('acme')}, {member.endpoint('acme')}")
    monkeypatch.setenv("KV_TOKEN", member.tokens["acme"])
    proxy.rule = lambda request, forward: httpx.Response(503, json={"code": "no-leader", "status": 503})
    with Client.from_env("KV_") as client:
        assert client.get("a") is None
    assert len(proxy.requests) > 1


def test_errors_name_the_endpoint(member, connect, proxy, proxied):
    with pytest.raises(Refused, match=f"{member.url}/wrong: .*route-not-found"):
        connect(f"{member.url}/wrong/api/v1/tenants/acme", member.tokens["acme"]).get("a")

    proxy.rule = proxy.hang
    with pytest.raises(Unreachable, match=f"http://127.0.0.1:{proxy.server_port}: "):
        proxied.repeating(0.01).get("a")


def test_callers_with_short_deadlines_leave_a_silent_member(member, other):
    async def main(silent):
        async with AsyncClient([silent, member.endpoint("acme")], member.tokens["acme"]).with_timeout(0.5) as client:
            async with asyncio.timeout(TIMEOUT):
                while True:
                    with contextlib.suppress(TimeoutError):
                        return await asyncio.wait_for(client.get("a"), 0.5)

    other.put("a", "1")
    with Proxy(member) as proxy:
        proxy.rule = proxy.hang
        assert asyncio.run(main(proxy.endpoint("acme"))).value == b"1"
