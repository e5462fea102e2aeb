"""The feed over a restart of the member: every change comes once and in order. (covers row 101)

In: a member that is stopped and started again on its data while one client writes and another follows. Out: what the second one was given.
"""

import threading

from harness import member as members
from harness.ports import free_ports

WRITES = 40


def test_no_change_is_lost_or_comes_twice_over_a_restart(tmp_path):
    (port,) = free_ports(1)
    arguments = ["--name=dev", f"--data-dir={tmp_path / 'data'}", f"--listen=127.0.0.1:{port}"]
    seen = []

    def follow(client):
        for change in client.changes(since=1, prefix="feed/"):
            seen.append((change.kind, change.key, change.revision))
            if change.key == "feed/end":
                return

    written = []
    with members.alone(tmp_path, *arguments) as first:
        client = first.client("demo")
        follower = threading.Thread(target=follow, args=[first.client("demo")], daemon=True)
        follower.start()
        written += [("put", f"feed/{number % 3}", client.put(f"feed/{number % 3}", str(number)).revision) for number in range(WRITES)]
    with members.alone(tmp_path, *arguments) as second:
        client = second.client("demo")
        written += [("put", f"feed/{number % 3}", client.put(f"feed/{number % 3}", str(number)).revision) for number in range(WRITES)]
        written.append(("put", "feed/end", client.put("feed/end", "").revision))
        follower.join(members.PATIENCE)
    assert seen == written
