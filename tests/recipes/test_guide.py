"""Runs the programs of docs/guides/recipes.md against three members, in Python and in Go."""

import contextlib
import hashlib
import json
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta
from pathlib import Path

import pytest
from harness.member import clear
from harness.programs import ROOT, TIMEOUT, repeatedly, wait_for
from kvfleet import Client, Operation, Rule
from recipes.programs import Program, build_go, code, running
from recipes.service import Service, three_members

DRIVERS = Path(__file__).with_name("drivers")
LANGUAGES = ["python", "go"]


@pytest.fixture(scope="module")
def members(tmp_path_factory):
    with three_members(tmp_path_factory.mktemp("members")) as service:
        yield service


@pytest.fixture
def service(members):
    for tenant in ("acme", "other"):
        with members.client(tenant) as client:
            clear(client)
    return members


@pytest.fixture
def client(service):
    with service.client() as opened:
        yield opened


@pytest.fixture
def start(service):
    """Returns a function that starts a program until the end of the test."""
    with contextlib.ExitStack() as stack:
        yield lambda command, tenant="acme": stack.enter_context(running(command, service.env(tenant)))


def as_printed(manual: Path, heading: str, language: str, directory: Path) -> list[str | Path]:
    """Returns the command that runs a recipe."""
    if language == "python":
        return [sys.executable, "-c", code(heading, "python", manual)]
    return [build_go(directory, code("Setup", "go", manual), code(heading, "go", manual))]


def with_drivers(heading: str, go_driver: str, directory: Path) -> list[list[str | Path]]:
    """Returns a command for each language, whose program calls the recipe's functions on request."""
    functions = code(heading, "go").replace("func run(", "func example(")
    return [
        [sys.executable, DRIVERS / "functions.py", code(heading, "python")],
        [build_go(directory, code("Setup", "go"), functions, (DRIVERS / go_driver).read_text())],
    ]


def lifetime(service: Service, key: str) -> timedelta:
    """Returns the time from a record's last write to its expiry."""
    record = service.group.item(key)
    return parse_time(record["expires_at"]) - parse_time(record["updated_at"])


def parse_time(text: str) -> datetime:
    return datetime.strptime(text, "%Y-%m-%dT%H:%M:%S.%f%z" if "." in text else "%Y-%m-%dT%H:%M:%S%z")


def session_key(session_id: str) -> str:
    return f"sessions/{hashlib.sha256(session_id.encode()).hexdigest()}"


def terminate(program: Program) -> float:
    """Returns the seconds that the program takes to exit after SIGTERM."""
    started = time.monotonic()
    program.process.send_signal(signal.SIGTERM)
    assert program.process.wait(TIMEOUT) == 0
    return time.monotonic() - started


@pytest.mark.parametrize("language", LANGUAGES)
@pytest.mark.parametrize(("heading", "output", "keys"), [("Sessions", "ada\n", 0), ("Rate limit", "allowed\n", 1)])
def test_recipe_runs_as_printed(manual, service, client, tmp_path, language, heading, output, keys):
    command = as_printed(manual, heading, language, tmp_path)
    assert subprocess.check_output(command, env=service.env(), text=True, timeout=TIMEOUT) == output
    assert client.count() == keys


def test_sessions_are_extended_by_use_and_end_at_logout(service, client, start, tmp_path):
    commands = with_drivers("Sessions", "sessions.go", tmp_path)
    python, go = map(start, commands)
    neighbour = start(commands[0], "other")

    for owner, peer in [(python, go), (go, python)]:
        session_id = owner.ask("log_in ada")
        assert lifetime(service, session_key(session_id)) == timedelta(minutes=30)
        assert neighbour.ask(f"current_user {session_id}") == "None"

        client.patch(session_key(session_id), ttl=600)
        assert peer.ask(f"current_user {session_id}") == "ada"
        assert lifetime(service, session_key(session_id)) == timedelta(minutes=30)

        owner.ask(f"log_out {session_id}")
        assert peer.ask(f"current_user {session_id}") == "None"
    assert client.count() == 0


def test_logout_is_final_during_concurrent_use_and_a_failover(service, client, start, tmp_path):
    commands = with_drivers("Sessions", "sessions.go", tmp_path)
    owners = list(map(start, commands))
    users = list(map(start, commands))

    def use_and_log_out() -> None:
        for owner, user in zip(owners, reversed(users), strict=True):
            session_id = owner.ask("log_in ada")
            assert user.ask(f"current_user {session_id}") == "ada"
            with repeatedly(lambda user=user, session_id=session_id: user.ask(f"current_user {session_id}")):
                owner.ask(f"log_out {session_id}")
            assert user.ask(f"current_user {session_id}") == "None"

    use_and_log_out()
    with repeatedly(use_and_log_out):
        service.kill_leader()
    assert client.count() == 0


def test_only_the_first_request_starts_a_window(service, client, start, tmp_path):
    for number, command in enumerate(with_drivers("Rate limit", "rate_limit.go", tmp_path)):
        program = start(command)
        key = f"rates/{number}"
        assert program.ask(f"allow {number}") == "True"
        assert lifetime(service, key) == timedelta(minutes=1)

        client.add(key, 98, ttl=3600)
        expiry = service.group.item(key)["expires_at"]
        assert [program.ask(f"allow {number}") for _ in range(2)] == ["True", "False"]
        assert service.group.item(key)["expires_at"] == expiry

        client.patch(key, ttl=1)
        wait_for("the next window", lambda program=program, number=number: program.ask(f"allow {number}") == "True")
        assert client.get(key).value == b"1"


def test_rate_limit_is_exact_with_concurrent_clients_and_a_failover(service, client, start, tmp_path):
    programs = [start(command) for command in with_drivers("Rate limit", "rate_limit.go", tmp_path) * 2]
    # The counter has no expiry, so that the window lasts for the whole test.
    client.add("rates/ada", 0)

    def count_allowed(program: Program) -> int:
        allowed = 0
        while program.ask("allow ada") == "True":
            allowed += 1
            # Spreads the requests, so that the failover interrupts them.
            time.sleep(0.05)
        return allowed

    assert [program.ask("allow grace") for program in programs] == ["True"] * len(programs)
    with ThreadPoolExecutor(len(programs)) as pool:
        counts = pool.map(count_allowed, programs)
        service.kill_leader()
        assert sum(counts) == 100
    assert client.get("rates/ada").value == b"100"


@pytest.mark.parametrize("languages", [LANGUAGES, LANGUAGES[::-1]], ids="-then-".join)
def test_leader_hands_over_at_sigterm_and_is_elected_again_after_a_loss(manual, service, client, start, tmp_path, languages):
    def next_fence(program: Program) -> int:
        return int(program.read().removeprefix("writing the report with fencing number "))

    commands = [as_printed(manual, "Lock and leader election", language, tmp_path) for language in languages]
    first = start(commands[0])
    first_fence = next_fence(first)
    second = start(commands[1])
    record = client.get_many(["locks/report"]).items[0]
    assert record.create_revision == first_fence
    assert json.loads(record.value).keys() == {"holder", "id"}

    terminate(first)
    assert all(other.create_revision != first_fence for other in client.get_many(["locks/report"]).items), "the lock was not released"
    second_fence = next_fence(second)
    assert second_fence > first_fence

    service.kill_leader()
    deleted = client.transaction([], then=[Operation.delete("locks/report")])
    wait_for("a new election", lambda: next_fence(second) > deleted.revision)
    if manual == ROOT:
        wait_for("a report", lambda: (report := client.get("report")) and report.revision > deleted.revision)
    terminate(second)
    assert client.get("locks/report") is None


@pytest.mark.parametrize("language", LANGUAGES)
def test_leader_keeps_leading_after_a_rejected_write(service, client, tmp_path, language):
    with Client(service.endpoint(), service.group.token("acme", "admin")) as admin:
        token = admin.create_token("only-locks", rules=[Rule.read_write("locks/")]).token

    with running(as_printed(ROOT, "Lock and leader election", language, tmp_path), service.env() | {"KVFLEET_TOKEN": token}) as program:
        first = program.read()
        assert program.read() == first
        terminate(program)
    assert client.get("report") is None


@pytest.mark.parametrize("language", LANGUAGES)
def test_configuration_is_followed_through_a_failover_until_sigterm(manual, service, client, start, tmp_path, language):
    command = as_printed(manual, "Live configuration", language, tmp_path)
    # The previous guide has all settings in one document.
    key = "config/greeting" if manual == ROOT else "config"

    def value(greeting: str) -> str:
        return greeting if manual == ROOT else json.dumps({"greeting": greeting})

    client.put(key, value("first"))
    program = start(command)
    assert program.read() == "greeting: first"

    # None of these may change the greeting.
    with service.client("other") as other:
        other.put(key, value("of another tenant"))
    client.put("config2", value("of another key"))
    client.put(key, value("grüß dich"))
    assert program.read() == "greeting: grüß dich"

    # The program may be connected to any member.
    for member in service.group.members:
        member.kill()
        client.put(key, value(f"without {member.name}"))
        assert program.read() == f"greeting: without {member.name}"
        service.group.resume(member)

    client.delete(key)
    assert program.read() == "greeting: hello"

    seconds = terminate(program)
    print(f"the {language} service exited {seconds * 1000:.0f} ms after SIGTERM, with an open feed")
    assert program.lines.get(timeout=TIMEOUT) is None
