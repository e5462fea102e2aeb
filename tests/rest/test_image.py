"""The image alone, as docs/getting-started/install.md starts it: a container engine, a published port, no Kubernetes. (covers row 21)

In: `KVNODE_IMAGE`, and the command of that page. Out: the member answers at the published port. Absent: the image's other uses.
"""

import os
import re
import shlex

import pytest

from harness import member as members
from harness.ports import free_ports

IMAGE = os.environ.get("KVNODE_IMAGE")


@pytest.mark.image
def test_the_image_answers_at_the_port_that_the_guide_publishes(tmp_path):
    assert IMAGE, "set KVNODE_IMAGE to the image to test"
    page = (members.ROOT / "docs/getting-started/install.md").read_text()
    (printed,) = re.findall(r"^docker run .*$", page, re.MULTILINE)
    # Port 8080 of this machine may be taken.
    (port,) = free_ports(1)
    changes = {"docker": members.engine(), "run": "run --rm", "8080:8080": f"127.0.0.1:{port}:8080", "localhost/kvfleet-node:dev": IMAGE}
    words = shlex.split(printed)
    assert changes.keys() <= set(words), words
    command = " ".join(changes.get(word, word) for word in words).split()
    with members.alone(tmp_path, start=lambda _: command, at=f"http://127.0.0.1:{port}") as member, member.client("demo") as client:
        client.put("greeting", "hello")
        assert client.get("greeting").value == b"hello"
