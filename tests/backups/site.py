"""A one-member cluster, and the kvbackup commands on its repository."""

import contextlib
import json
import shutil
import subprocess

import httpx
from harness.group import Group
from harness.ports import free_ports
from harness.programs import background, built

REFUSED = 3
#: Generated for these tests.
IDENTITY = "AGE-SECRET-KEY-149YQMCNS7TS3CJT835ZUJ8P5R8Z4Y9QAQLE5NUF3M637M9S5SD4SUTP8T7"
RECIPIENT = "age1pjtf9lkkmdu4tc4syf3skd9htggx9mxs9deumts89lgmmms5k4cqa230nc"


class Site(Group):
    def __init__(self, directory, repository, tenants=({"name": "acme"},)):
        super().__init__(directory, tenants)
        self.repository, self.store_flags, self.variables = repository, [], {}

    def __exit__(self, failure=None, *_):
        super().__exit__()
        # A member preallocates its log.
        if not failure:
            shutil.rmtree(self.directory / "a", ignore_errors=True)

    def line(self, command, *flags):
        target = self.backup_flags(command)
        extra = {"restore": [f"--overwrite={self.cluster_id}"], "drill": [f"--kvnode={built('kvnode')}", f"--temp-dir={self.directory}"]}
        return [built("kvbackup"), command, f"--repository={self.repository}", *self.store_flags, *target, *extra.get(command, []), *flags]

    def run(self, *arguments, code=0, **variables):
        """Inherits no variable, so that no real credential or endpoint can reach the command."""
        done = subprocess.run(
            self.line(*arguments), env=self.variables | variables, capture_output=True, text=True, timeout=400, check=False
        )
        assert code in (None, done.returncode), f"{arguments} exited with {done.returncode}: {done.stdout[:500]}{done.stderr}"
        return done

    def back_up(self, *flags, **variables):
        self.run("run", "--once", *flags, **variables)

    def refused(self, *arguments, **variables):
        return self.run(*arguments, code=REFUSED, **variables).stderr

    def warnings(self, *arguments, **variables):
        self.run(*arguments, f"--report-file={self.directory / 'report.json'}", **variables)
        return "\n".join(json.loads((self.directory / "report.json").read_text()).get("warnings", []))

    def listing(self):
        (cluster,) = json.loads(self.run("list", "--output=json", f"--cluster-id={self.cluster_id}").stdout)["clusters"]
        return {tenant["name"]: tenant for tenant in cluster["tenants"]}

    def last_point(self):
        return self.listing()["acme"]["points"][-1]["to"]

    def put(self, tenant=None, **records):
        for key, value in records.items():
            assert self.request("PUT", f"keys/{key}", tenant, headers={"KV-Timeout": "60s"}, content=value).is_success

    def records(self, tenant=None):
        return parse(self.request("GET", "export", tenant).text)

    def exported(self, *flags, tenant="acme", **variables):
        return parse(self.run("export", f"--tenant={tenant}", *flags, **variables).stdout)

    def save_volume(self, name):
        self.members[0].kill()
        subprocess.run(["cp", "-a", "--sparse=always", self.directory, self.directory.with_name(name)], check=True)
        self.resume(*self.members)
        return self.directory.with_name(name)

    @contextlib.contextmanager
    def copy(self, directory):
        """Runs a saved volume beside this cluster."""
        other = Site(directory, self.repository)
        other.cluster_id = self.cluster_id
        try:
            other.resume(*other.members)
            yield other
        finally:
            other.__exit__()

    @contextlib.contextmanager
    def background(self, *arguments):
        """Yields the process, and a function that returns its status."""
        address = f"127.0.0.1:{free_ports(1)[0]}"

        def status():
            try:
                return self.http.get(f"http://{address}/status").json()
            except httpx.TransportError:
                return {}

        with background(self.line(*arguments, f"--status-address={address}"), env=self.variables) as process:
            yield process, status


def parse(export):
    *items, end = map(json.loads, export.removesuffix("\n").split("\n"))
    records = {item["key"]: item.get("value", item.get("value_base64")) for item in items}
    assert (end["end"], end["count"], len(records)) == (True, len(items), len(items))
    return records


def flip(file, position=None, bit=0):
    content = bytearray(file.read_bytes())
    content[len(content) // 2 if position is None else position] ^= 1 << bit
    file.write_bytes(content)
