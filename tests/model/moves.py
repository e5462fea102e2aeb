"""Moves between shards. In the model, a move only raises the revision and ends the history of changes."""

import signal
import subprocess

from harness.group import Group
from harness.programs import TIMEOUT
from harness.shards import checked
from model.reads import MAX_ITEMS, same


class AllShards(Group):
    """Presents the members of all shards as the group of one tenant, with its first tokens."""

    def __init__(self, shards, tenant):
        self.directory, self.members, self.http, self.grant, self.tenant = shards.directory, shards.members, shards.http, "admin", tenant

    def token(self, _tenant=None, grant=None):
        return self.tenant.admin_token if grant else self.tenant.token


class Mover:
    def __init__(self, shards, writer, reader):
        self.shards, self.writer, self.reader = shards, writer, reader
        self.target, self.store = writer.target, writer.store
        self.learn_revision()

    def learn_revision(self):
        revision = self.target.read("keys", params={"limit": 1}).json()["revision"]
        assert revision >= self.store.shard.revision
        self.store.shard.revision = revision

    def move(self, write):
        """Moves the tenant to a random shard. The changes of `write` follow the full copy, so that an increment has to carry them."""
        name = self.target.name
        source = self.shards[self.shards.shard_of(name)]
        to = self.target.rng.choice([shard.number for shard in self.shards.shards if shard is not source])
        page = self.target.read("keys", params={"limit": 1}).json()
        with self.shards.mover(name, f"--to={to}", "--linger=0s", "--freeze=60s", stdout=subprocess.DEVNULL) as mover:
            self.interrupt(mover, source, write)
            log = mover.communicate(timeout=4 * TIMEOUT)[1]
            assert mover.returncode == 0, log
        assert self.shards.shard_of(name) == to
        # A move ends Redis connections.
        self.target.close()
        self.reader.target.close()
        self.learn_revision()
        rest = [item for item in self.reader.everything() if item["key"] > page["items"][0]["key"]]
        same(self.reader.pages(cursor=page["cursor"], limit=MAX_ITEMS), rest)
        self.reader.usage()
        self.writer.replay()

    def interrupt(self, mover, source, write):
        """Stops the mover and ends its freeze. On a busy machine the tenant may have left by then."""
        assert any("step=freeze" in line for line in mover.stderr), "the mover exited before its freeze"
        mover.send_signal(signal.SIGSTOP)
        for move in source.moves():
            # Finish may be in flight.
            response = source.step(move["id"], move["tenant"], "thaw")
            if response.status_code != 409 and not checked(response)["departure"].get("left"):
                self.learn_revision()
                write()
                break
        else:
            print("  the tenant left before its freeze could be ended")
        mover.send_signal(signal.SIGCONT)
