"""A restore that 0.5.0 has committed does not run again after the upgrade, even if its shard was removed before."""

from pathlib import Path

from harness.programs import RELEASES, built, output
from harness.shards import Shards
from moves.site import Site
from moves.stepping import stored


def test_restore_of_0_5_0_is_not_repeated(tmp_path, monkeypatch):
    kvnode = Path(output("dev/before", RELEASES["0.5.0"], "debug", "kvbackup"))
    programs = [kvnode.with_name("kvbackup"), built("kvbackup")]
    monkeypatch.setenv("KVBACKUP_BIN", str(programs[0]))
    with Shards(tmp_path, program=[str(kvnode)]) as shards:
        site = Site(shards)
        site.change()
        restore = ("restore", "--transfer=undo", "--tenant=acme", f"--time={site.states[0][0]}")
        site.run(*restore)
        shards.move("acme", 0)
        shards.resize(1)

        shard = shards[0]
        shard.members[0].kill()
        shard.program = [built("kvnode")]
        shard.start(shard.members[0])
        shard.wait_until_serving()
        site.acme.put(order="later")
        expected = stored(site.acme)
        for program in programs:
            monkeypatch.setenv("KVBACKUP_BIN", str(program))
            assert "1 of 1" in site.run(*restore).stdout
            assert stored(site.acme) == expected
