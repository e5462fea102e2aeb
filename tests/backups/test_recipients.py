"""After a change of recipients, the new key alone restores the newest point."""

import threading

import pytest
from backups.site import IDENTITY, RECIPIENT
from harness.programs import TIMEOUT, wait_for

#: Generated for these tests.
NEW_IDENTITY = "AGE-SECRET-KEY-1DDFGDQYXC3W6F2402ZXK237Z4PAF5LFL685SYS2MZZ3D7WGUKXCSGG6063"
NEW_RECIPIENT = "age175hjd86cnjfmulgj0d57ruxxh0k9fh9anm7re46xd5xdc0sntuvsnnwjy2"
OLD, NEW, NONE = f"--recipient={RECIPIENT}", f"--recipient={NEW_RECIPIENT}", "--recipient=none"


def identities(site, *keys):
    (site.directory / "keys").write_text("\n".join(keys))
    return f"--identity={site.directory / 'keys'}"


def test_status_names_the_old_key_until_the_new_key_restores(site, bucket):
    site.put(key="value")
    site.back_up(OLD)
    released = threading.Event()
    bucket.rule = lambda request: request.verb == "PUT" and "/full/" in request.key and not released.wait(TIMEOUT) or None
    # The first agent is killed before its copy is complete.
    for is_last in (False, True):
        with site.background("run", "--interval=1s", NEW) as (_, status):
            wait_for("an increment", lambda: status().get("bytesWritten"))
            assert site.exported(identities(site, IDENTITY, NEW_IDENTITY)) == {"key": "value"}
            assert status()["lastingProblem"]["message"].endswith(f"identity of age1…{RECIPIENT[-12:]}")
            if is_last:
                released.set()
                wait_for("the new copy", lambda: "lastingProblem" not in status())
    assert site.exported(identities(site, NEW_IDENTITY)) == {"key": "value"}


@pytest.mark.slow
def test_each_change_of_recipients_starts_one_full_copy(site):
    steps = [([], 1), ([OLD], 2), ([NEW], 3), ([OLD, NEW], 4), ([f"{NEW}\r\n", OLD, OLD], 4), ([NONE], 5), ([], 5)]
    for number, (flags, copies) in enumerate(steps):
        site.put(key=str(number))
        site.back_up(*flags)
        assert len(list(site.repository.glob("**/manifest_*"))) == copies
        read = [identities(site, NEW_IDENTITY if NEW in flags else IDENTITY)] if flags and NONE not in flags else []
        assert site.exported(*read) == {"key": str(number)}


@pytest.mark.parametrize("flags", [[NEW], [NONE]])
@pytest.mark.slow
def test_copies_for_unrecorded_recipients_are_replaced(site, flags):
    site.put(key="value")
    site.back_up(OLD)
    # Releases up to 0.4.0 write no such note.
    for note in site.repository.glob("**/notes/recipients_*"):
        note.unlink()
    site.back_up(*flags)
    assert site.exported(identities(site, NEW_IDENTITY)) == {"key": "value"}


@pytest.mark.slow
def test_audit_replaces_the_copy_of_an_agent_with_other_recipients(site):
    site.put(key="value")
    with site.background("run", "--interval=1s", NEW) as (_, status):
        wait_for("a point", lambda: status().get("earliestPointMs"))
        site.back_up("--full", OLD)
        # This marker starts an audit.
        (timeline,) = site.repository.glob("*/0/*")
        (timeline / "damaged").mkdir()
        (timeline / "damaged" / f"gap_{0:013}").touch()
        wait_for("a third copy", lambda: len(list(timeline.glob("**/manifest_*"))) == 3 and "lastingProblem" not in status())
    assert site.exported(identities(site, NEW_IDENTITY)) == {"key": "value"}
