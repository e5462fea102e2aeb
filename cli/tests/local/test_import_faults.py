"""An import counts and writes each record once, whatever happens to its requests."""

import contextlib
import json
import subprocess
import time

import pytest
from harness.cli.imports import counts, ndjson, numbered, run_import, values
from harness.group import Group
from harness.programs import TIMEOUT, wait_for
from harness.servers import Handler, Server


@contextlib.contextmanager
def losing_responses(kv, group, is_lost):
    """Returns `kv` behind a proxy that forwards every request, and drops the response to the nth batch if `is_lost(n)`."""
    batches = []

    class Forwarding(Handler):
        def respond(self):
            response = group.http.request(self.command, group.members[0].url + self.path, headers=dict(self.headers), content=self.body)
            if self.path.endswith("/batch"):
                batches.append(self.path)
                if is_lost(len(batches)):
                    return None
            return response.status_code, response.content

    with Server(Forwarding) as server:
        yield kv.with_env(KVFLEET_ENDPOINT=f"{server.url}/api/v1/tenants/acme")
    assert any(map(is_lost, [len(batches) - 1, len(batches)]))


@pytest.mark.parametrize("policy", ["fail", "skip"])
def test_retry_after_a_lost_response_is_no_conflict(kv, group, policy):
    with losing_responses(kv, group, lambda number: number % 2 == 1) as proxied:
        assert counts(run_import(proxied, numbered(2500), "--on-conflict", policy, "-ojson")) == (2500, 0, 0)
    assert len(values(group)) == 2500


def test_record_that_expires_during_the_retries_does_not_fail_its_batch(kv, group):
    expiry = time.time() + 3
    records = [{"key": "brief", "value": "", "expires_at": int(expiry * 1000)}, {"key": "lasting", "value": "1"}]

    def is_lost(number):
        time.sleep(max(0, expiry + 0.2 - time.time()))
        return number == 1

    with losing_responses(kv, group, is_lost) as proxied:
        written, skipped, refused = counts(run_import(proxied, ndjson(records), "--on-conflict=fail", "-ojson"))
    assert (written + skipped, refused, values(group)["lasting"]) == (2, 0, "1")


def test_batch_without_a_response_has_an_unknown_outcome(kv, group):
    with losing_responses(kv, group, lambda number: number > 1) as proxied:
        result = run_import(proxied, numbered(2500), "--retry-timeout=300ms", code=7)
    assert result.text == "1,000 records written, 0 skipped, 0 refused, 1,000 unknown\n"
    assert "imported up to line 1000. The outcome for the next 1,000 records is unknown" in result.stderr


def test_import_survives_the_leader_and_its_own_member_being_killed(command, tmp_path):
    lines = numbered(9000).encode().splitlines(keepends=True)
    with Group(tmp_path / "group", size=3) as group:
        leader = group.leader()
        own = next(member for member in group.members if member is not leader)
        kv = command.with_env(**group.env(member=own))
        with kv.background("import", "-", "--on-conflict=fail", "-ojson", stdin=subprocess.PIPE) as process:
            for part, victim in enumerate([leader, own]):
                process.stdin.writelines(lines[part * 3000 : (part + 1) * 3000])
                process.stdin.flush()
                wait_for("a batch", lambda part=part: group.request("GET", f"keys/k/{part * 3000:07}", member=own).status_code == 200)
                victim.kill()
                group.start(victim)
            stdout, stderr = process.communicate(b"".join(lines[6000:]), TIMEOUT)
        assert process.returncode == 0, stderr
        summary = json.loads(stdout)
        assert (summary["written"], summary["skipped"], summary["unknown"]) == (9000, 0, 0)
        group.wait_until_serving()
        assert values(group) == {f"k/{number:07}": f"value {number}" for number in range(9000)}
