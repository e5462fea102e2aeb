"""`make member`: a member of this checkout that keeps its data. (covers row 53)

In: the Makefile's target. Out: what was written through one start is there after the next. Absent: other programs and images.
"""

import os

import pytest

from harness import member as members


@pytest.mark.skipif("KVNODE_IMAGE" in os.environ or "KVNODE_BIN" in os.environ, reason="make starts the program of this checkout")
def test_the_member_of_make_keeps_its_data(tmp_path):
    def make(flags):
        return ["make", "--silent", f"--directory={members.ROOT}", "member", f"DATA={tmp_path}/data", f"FLAGS={' '.join(flags)}"]

    with members.alone(tmp_path, start=make) as first, first.client("demo") as client:
        written = client.put("kept", "one")
    with members.alone(tmp_path, start=make) as second, second.client("demo") as client:
        item = client.get("kept")
    assert (item.value, item.revision) == (b"one", written.revision)
