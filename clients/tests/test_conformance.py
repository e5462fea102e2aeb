"""The blocking Python client does what clients/conformance says. (covers row 37)"""

import contextlib
import copy
import dataclasses
import itertools
import time

import pytest
import yaml

import kvfleet
from both_clients import connector, in_thread
from kvfleet import Check, Operation, Rule
from harness.member import PATIENCE, ROOT, clear

SCENARIOS = [
    pytest.param(scenario, id=f"{file.stem}: {scenario['scenario']}")
    for file in sorted((ROOT / "clients/conformance").glob("*.yaml"))
    if file.stem not in ("tenants", "faults")
    for scenario in yaml.safe_load(file.read_text())
]


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_scenario(member, scenario):
    run_scenario(member, "blocking", scenario)


def run_scenario(member, kind, scenario, client_for=None, run_step=None):
    """`client_for(connect, token)` replaces the scenario's client. `run_step(client, step)` returns whether it has run a step itself."""
    tenant = scenario.get("tenant", "acme")
    with connector(kind) as connect, contextlib.ExitStack() as opened:
        own = connect(member.endpoint(tenant), member.tokens[tenant]).repeating(PATIENCE)
        clear(own)
        if client_for:
            own = client_for(connect, member.tokens[tenant])
        kept, sessions, held = {"copy": "$copy"}, {}, Held(opened)

        def client_as(credential):
            if "session" in credential:
                return sessions[credential["session"]]
            token = credential.get("token") or member.tokens[f"{tenant}.{credential['grant']}"]
            return connect(member.endpoint(tenant), token).repeating(PATIENCE)

        for number, step in enumerate(scenario["steps"]):
            step = _filled(copy.deepcopy(step), kept)
            credential = step.pop("as", None) or _filled(scenario.get("as"), kept)
            client = client_as(credential) if credential else own
            if run_step and run_step(client, step):
                continue
            end = time.monotonic() + step.get("within", 0)
            while complaint := _complaint(client, step, kept, sessions, held):
                assert time.monotonic() < end, f"step {number}, {step['call']}: {complaint}"
                time.sleep(0.05)


class Held:
    """The locks and the mirror of a scenario. Its methods are calls."""

    def __init__(self, opened):
        self.opened = opened
        self.locks = {}
        self.states = None

    def lock(self, client, key, ttl):
        lock = self.locks[key] = client.lock(key, ttl=ttl)
        self.opened.callback(lock.release)
        lock.acquire()
        return {"fencing_number": lock.fencing_number}

    def unlock(self, _client, key):
        was_held = self.locks[key].held
        self.locks[key].release()
        return was_held

    def lock_and_unlock(self, client, key, ttl):
        with client.lock(key, ttl=ttl):
            pass

    def mirror(self, client, prefix):
        if self.states is None:
            self.states = self.opened.enter_context(client.mirror(prefix))
        return {"items": _plain(list(in_thread(lambda: next(self.states)).result(PATIENCE).values()))}


def _complaint(client, step, kept, sessions, held):
    """What is wrong with the answer to a step; None when all is well."""
    assert not step.keys() - {"call", "with", "gives", "fails", "keep", "within", "key"}, step
    if "key" in step:
        client = client.once(step["key"])
    try:
        answer = _plain(_answer(client, step["call"], _arguments(step["call"], step.get("with", {}), held), held))
    except kvfleet.Error as error:
        if "fails" not in step:
            return f"it failed: {error!r}"
        seen = {name: getattr(error, name, None) for name in step["fails"]}
        return None if seen == step["fails"] else f"it failed with {seen}"
    if "fails" in step:
        return f"it did not fail: {answer}"
    if step["call"] == "login":
        sessions[step["with"]["username"]] = answer
    if "gives" in step and not _has(answer, step["gives"]):
        return f"it gave {answer}"
    for name, field in step.get("keep", {}).items():
        kept[name] = answer[field]
    return None


def _answer(client, call, arguments, held):
    if hasattr(Held, call):
        return getattr(held, call)(client, **arguments)
    if call == "export_records":
        return list(client.export_records(**arguments))
    if "exported" in arguments:
        arguments["records"] = client.export_records(**arguments.pop("exported"))
    if call not in ("changes", "watch"):
        return getattr(client, call)(**arguments)
    count = arguments.pop("take")
    # A feed never ends by itself.
    with getattr(client, call)(**arguments) as feed:
        taken = in_thread(lambda: list(itertools.islice(feed, count))).result(PATIENCE)
    return taken if call == "changes" else [{"revision": state.revision, "item": _plain(state.record)} for state in taken]


def _filled(given, kept):
    """With what was kept in place of `$name`, and repeated text written out."""
    if isinstance(given, dict):
        if given.keys() == {"repeat", "times"}:
            return given["repeat"] * given["times"]
        return {name: _filled(value, kept) for name, value in given.items()}
    if isinstance(given, list):
        return [_filled(value, kept) for value in given]
    is_name = isinstance(given, str) and given.startswith("$")
    return kept[given[1:]] if is_name else given


def _arguments(call, given, held):
    checks = [_check(one, held) for one in given.get("checks", [])]
    if call in ("batch", "batch_of_each"):
        return {"operations": [_operation(one) for one in given["operations"]], "checks": checks}
    if call == "import_records" and "records" in given:
        return {**given, "records": (_operation(one) for one in given["records"])}
    if "rules" in given:
        return {**given, "rules": [Rule(**one) for one in given["rules"]]}
    if call == "transaction":
        return {
            "checks": checks,
            "then": [_operation(one) for one in given["then"]],
            "otherwise": [_operation(one) for one in given["otherwise"]],
        }
    return _valued(given)


def _operation(given):
    given = _valued(given)
    return getattr(Operation, given.pop("op"))(**given)


def _check(given, held):
    if "lock" in given:
        return held.locks[given["lock"]].check
    if "create_revision" in given:
        return Check.created(given["key"], given["create_revision"])
    if "revision" in given:
        return Check.revision(given["key"], given["revision"])
    return Check.exists(given["key"]) if given["exists"] else Check.absent(given["key"])


def _valued(given):
    value = given.get("value")
    if isinstance(value, dict) and "bytes" in value:
        return {**given, "value": bytes(value["bytes"])}
    if isinstance(value, dict):
        return {**given, "value": value["json"], "kind": "json"}
    return dict(given)


def _plain(answer):
    """An answer as the scenarios write it."""
    if dataclasses.is_dataclass(answer):
        return {field.name: _plain(getattr(answer, field.name)) for field in dataclasses.fields(answer)}
    if isinstance(answer, list):
        return [_plain(one) for one in answer]
    if isinstance(answer, bytes):
        try:
            return answer.decode()
        except UnicodeDecodeError:
            return {"bytes": list(answer)}
    return answer


def _has(answer, wanted):
    """Whether all that is wanted is in the answer."""
    if isinstance(wanted, dict) and isinstance(answer, dict):
        return all(name in answer and _has(answer[name], value) for name, value in wanted.items())
    if isinstance(wanted, list) and isinstance(answer, list):
        return len(answer) == len(wanted) and all(map(_has, answer, wanted))
    return type(answer) is type(wanted) and answer == wanted
