"""A cluster of two shards with a backup."""

import contextlib
import json
import subprocess
from datetime import UTC, datetime

import httpx
from harness.ports import free_ports
from harness.programs import TIMEOUT, background, built, wait_for
from moves.stepping import record_lines, stored


def now():
    return datetime.now(UTC).isoformat()


class Site:
    """Two shards with a repository. The tenant `acme` starts on shard 1, and `other` stays on shard 0."""

    def __init__(self, shards):
        self.shards, self.repository, self.states = shards, shards.directory / "repository", []
        self.acme, self.other = shards.new_tenant(1, "acme").through(shards[0]), shards.new_tenant(0, "other")

    def command(self, name, *flags):
        members = [*self.shards.backup_flags("backup" if name == "run" else "transfer"), f"--shards={len(self.shards.shards)}"]
        extra = {
            "run": members,
            "restore": [*members, f"--overwrite={self.shards.cluster_id}"],
            "drill": [f"--kvnode={built('kvnode')}", f"--temp-dir={self.shards.directory}"],
        }
        return [built("kvbackup"), name, f"--repository={self.repository}", *extra.get(name, []), *flags]

    def run(self, *arguments, code=0, **variables):
        done = subprocess.run(self.command(*arguments), env=variables, capture_output=True, text=True, timeout=4 * TIMEOUT, check=False)
        assert code in (None, done.returncode), f"{arguments} exited with {done.returncode}: {done.stdout}{done.stderr}"
        return done

    def back_up(self, has_all_tenants=True):
        """With `None`, the tenant `acme` may or may not be served by any shard."""
        done = self.run("run", "--once", code={True: 0, False: 1, None: None}[has_all_tenants])
        assert done.returncode == 0 or "the tenant acme has left its shard" in done.stderr, done.stderr

    @contextlib.contextmanager
    def agent(self, command=None):
        """Yields a function that returns the status."""
        address = f"127.0.0.1:{free_ports(1)[0]}"
        with background([*(command or self.command("run")), "--interval=1s", f"--status-address={address}"], env={}):
            yield lambda: wait_for("the status", lambda: self.shards.http.get(f"http://{address}/status"), retry_on=httpx.HTTPError).json()

    def exported(self, name, *flags):
        done = self.run("export", f"--tenant={name}", *flags, code=None)
        return done.stderr if done.returncode else record_lines(done.stdout.encode())

    def change(self, back_up=True):
        """Changes both tenants, and remembers a time at which the backup has their new records."""
        for tenant in (self.acme, self.other):
            tenant.put(**{"last": str(len(self.states)), f"k{len(self.states)}": b"\xff\x00"})
        if back_up:
            self.back_up()
        state = {tenant.name: stored(tenant) for tenant in (self.acme, self.other)}

        def covered_time():
            time = now()
            return all(self.exported(name, f"--time={time}") == lines for name, lines in state.items()) and time

        self.states.append((wait_for("a recovery point", covered_time), state))

    def assert_restorable(self, shard):
        assert "2 of 2" in self.run("drill").stdout
        (cluster,) = json.loads(self.run("list", "--output=json").stdout)["clusters"]
        assert not any(tenant["deleted"] or period["beforeLoss"] for tenant in cluster["tenants"] for period in tenant["points"])
        self.acme.put(discarded="by the restore")
        for time, state in [(None, self.states[-1][1]), *self.states]:
            assert "2 of 2" in self.run("restore", *([f"--time={time}"] if time else [])).stdout
            assert {tenant.name: stored(tenant) for tenant in (self.acme, self.other)} == state
        assert self.shards.shard_of("acme") == shard

    def files(self, shard, pattern):
        return [path for path in self.repository.glob(f"*/{shard}/*/{pattern}") if path.is_file()]

    def delete(self, name):
        shard = self.shards[self.shards.shard_of(name)]
        assert shard.call("DELETE", f"tenants/{name}", params={"mode": "delete", "uid": shard.report(name)["config"]["uid"]}).is_success
