"""JuiceFS keeps the metadata of a file system on the server, and the contents in a local directory. Its WebDAV server replaces a mount."""

import contextlib
import random
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from xml.etree import ElementTree

import httpx
from harness.ports import reserve_port
from harness.programs import TIMEOUT, background, wait_for
from harness.redis_group import RedisGroup
from harness.redis_server import redis_server

from .application import DURABLE
from .install import installed

FILES = 6000
WRITERS = 8
MAX_WRITTEN_BYTES = 200_000_000


def contents(name):
    rng = random.Random(name)
    return rng.randbytes(rng.randint(1, 2000))


def file_names(numbers):
    return [f"file-{number:05}" for number in numbers]


class Volume:
    def __init__(self, directory, server):
        self.directory = directory
        self.url = server.url
        self.program = [installed("juicefs") / "juicefs", "--no-agent"]
        self.failed_uploads = []
        self.run("format", "--storage", "file", "--bucket", directory / "objects", self.url, "test")

    def run(self, *arguments):
        """Returns the command's log."""
        result = subprocess.run([*self.program, *arguments], capture_output=True, text=True, timeout=10 * TIMEOUT, check=False)
        assert result.returncode == 0, result.stderr
        return result.stderr

    @contextlib.contextmanager
    def webdav(self):
        """Yields an HTTP client of a new JuiceFS process, whose caches are empty."""
        port = reserve_port()
        flags = ["--no-usage-report", "--metrics", "127.0.0.1:0", "--cache-dir", self.directory / f"cache-{port}"]
        command = [*self.program, "webdav", *flags, self.url, f"127.0.0.1:{port}"]
        client = httpx.Client(base_url=f"http://127.0.0.1:{port}", timeout=3 * TIMEOUT, trust_env=False)
        with (self.directory / "juicefs.log").open("a") as log, background(command, stderr=log) as process, client:
            wait_for(f"JuiceFS; see {log.name}", lambda: client.options("/").is_success, retry_on=httpx.TransportError)
            yield client
            process.terminate()
            assert process.wait(TIMEOUT) == 0

    def upload(self, client, name):
        """Repeats a failed upload, because JuiceFS does not repeat a transaction whose outcome is unknown."""

        def attempt():
            response = client.put(f"/files/{name}", content=contents(name))
            if not response.is_success:
                self.failed_uploads.append(name)
            return response.is_success

        wait_for(f"the upload of {name}; see {self.directory}/juicefs.log", attempt)

    def create_files(self, interrupt):
        """Calls `interrupt` after half of the files, while the uploads continue."""
        with self.webdav() as client:
            client.request("MKCOL", "/files").raise_for_status()
            pool = ThreadPoolExecutor(WRITERS)
            try:
                uploads = [pool.submit(self.upload, client, name) for name in file_names(range(FILES))]
                for number, upload in enumerate(uploads):
                    upload.result()
                    if number == FILES // 2:
                        assert not uploads[-1].done()
                        interrupt()
            finally:
                pool.shutdown(cancel_futures=True)

    def check(self):
        # The first form finds lost blocks, and the second checks the directory tree. A repeated upload may add a slice.
        assert int(re.search(r"Used by (\d+) slices", self.run("fsck", self.url))[1]) >= FILES
        assert not re.findall(r".*<(?:WARNING|ERROR)>.*/files.*", self.run("fsck", "--path", "/", "--recursive", self.url))

        names = file_names(range(FILES))
        with self.webdav() as client, ThreadPoolExecutor(WRITERS) as pool:
            assert listing(client) == names
            downloads = pool.map(lambda name: client.get(f"/files/{name}").content, names)
            assert [name for name, found in zip(names, downloads, strict=True) if found != contents(name)] == []

            client.put("/files/new", content=contents("new")).raise_for_status()
            client.request("MOVE", "/files/new", headers={"Destination": "/files/renamed"}).raise_for_status()
            client.delete(f"/files/{names[0]}").raise_for_status()
        with self.webdav() as client:
            assert listing(client) == [*names[1:], "renamed"]
            assert client.get("/files/renamed").content == contents("new")


def listing(client):
    query = '<propfind xmlns="DAV:"><prop><getcontentlength/></prop></propfind>'
    response = client.request("PROPFIND", "/files/", headers={"Depth": "1"}, content=query).raise_for_status()
    paths = [href.text for href in ElementTree.fromstring(response.content).iter("{DAV:}href")]
    return sorted(path.removeprefix("/files/") for path in paths if path != "/files/")


def written_bytes(member):
    """Returns the bytes that the process has passed to `write` and its variants: all of its files, and a part of its network traffic."""
    return int(re.search(r"^wchar: (\d+)", Path(f"/proc/{member.process.pid}/io").read_text(), re.MULTILINE)[1])


def test_files_survive_a_kill_of_the_reference(tmp_path):
    with contextlib.ExitStack() as process:
        server = process.enter_context(redis_server(tmp_path, *DURABLE))

        def kill_and_restart():
            process.close()
            process.enter_context(redis_server(tmp_path, *DURABLE, port=server.address[1]))

        volume = Volume(tmp_path, server)
        volume.create_files(kill_and_restart)
        volume.check()


def test_files_survive_a_kill_of_the_leader(tmp_path, capsys):
    installed("juicefs")
    with RedisGroup(tmp_path, flags=["--memory-limit=512Mi"]) as group:
        survivors = []

        def kill_and_restart():
            leader = group.leader()
            survivors.extend(member for member in group.members if member is not leader)
            leader.kill()
            group.start(leader)

        volume = Volume(tmp_path, group.new_tenant())
        volume.create_files(kill_and_restart)
        written = max(map(written_bytes, survivors))
        with capsys.disabled():
            print(f"\nJuiceFS: a member wrote {written / 1e6:.0f} MB for {FILES} files; {len(volume.failed_uploads)} uploads were repeated")

        group.wait_until_serving()
        volume.check()
        assert written <= MAX_WRITTEN_BYTES
