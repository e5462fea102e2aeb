"""Members of 0.4.0 and of this version forward Redis connections to each other."""

from harness.group import STABLE_LEADER
from harness.programs import RELEASES, built, output
from harness.redis_group import RedisGroup
from harness.redis_wire import Wire


def test_connections_pass_through_an_earlier_member(tmp_path):
    earlier, current = [output("dev/before", RELEASES["0.4.0"])], [built("kvnode")]
    with RedisGroup(tmp_path, program=earlier, flags=[STABLE_LEADER]) as group:
        tenant, first_leader = group.new_tenant(), group.leader()
        group.program = current
        with group.other_shard() as other:
            assert Wire(tenant.through(other))("INCR n") == ":1"
        for member in group.followers():
            member.kill()
            group.resume(member)
        assert Wire(tenant.through(member))("INCR n") == ":2"
        first_leader.kill()
        member.wait_for("a new leader", lambda: group.serves(member))
        group.program = earlier
        group.resume(first_leader)
        count, info = Wire(tenant.through(first_leader)).pipeline("INCR n", "CLIENT INFO")
        assert count == ":3" and b" addr=?:0 " in info
