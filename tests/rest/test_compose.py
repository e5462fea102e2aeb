"""examples/compose/compose.yaml: the member that it describes serves, and keeps its data and its token over a restart. (covers row 52)

In: the arguments, ports and volume of the file. Out: the same member, as a process of this machine, or a container where `KVNODE_IMAGE` is set.
Absent: a compose program, which would only repeat this.
"""

import httpx
import yaml

from harness import member as members
from harness.ports import free_ports

#: Where a container has its volume and its ports.
INSIDE = "/var/lib/kvnode"


def test_the_member_keeps_its_data_over_a_restart(tmp_path):
    service = yaml.safe_load((members.ROOT / "examples/compose/compose.yaml").read_text())["services"]["kvfleet"]
    assert service["ports"] == ["11200:11200", "11201:11201"]
    assert service["volumes"] == [f"data:{INSIDE}"]
    command = [argument.replace(INSIDE, str(tmp_path / "data")) for argument in service["command"]]
    assert any(str(tmp_path) in argument for argument in command)
    data, health = free_ports(2)
    command = [argument.replace("11200", str(data)).replace("11201", str(health)) for argument in command]

    with members.alone(tmp_path, *command) as first:
        assert first.url == f"http://127.0.0.1:{data}"
        assert httpx.get(f"http://127.0.0.1:{health}/readyz").status_code == 200
        with first.client("demo") as client:
            written = client.put("kept", "one")
    with members.alone(tmp_path, *command) as second:
        assert second == first, "the address and the token stay"
        with second.client("demo") as client:
            item = client.get("kept")
    assert (item.value, item.revision) == (b"one", written.revision)
