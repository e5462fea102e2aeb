"""A transfer times out only if it makes no progress."""

import json
import random
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from copy import copy

import pytest
from backups.bucket import PIECE_BYTES
from harness.programs import TIMEOUT

#: With this key, the client sends no token.
GOOGLE_KEY = json.dumps({"private_key": "", "private_key_id": "", "client_email": "", "disable_oauth": True})


def fill(site, size):
    site.put(**{f"k{number}": random.Random(number).randbytes(size // 5) for number in range(5)})


@pytest.mark.slow
def test_transfers_outlast_the_default_timeout(site, bucket):
    fill(site, 3_000_000)
    site.back_up()
    bucket.pace = lambda _, size: size > PIECE_BYTES and time.sleep(70 * PIECE_BYTES / size)
    other = copy(site)
    other.repository = "s3://backups/other"
    with ThreadPoolExecutor() as pool:
        upload = pool.submit(other.back_up, "--retry-timeout=0s")
        download = pool.submit(site.exported, "--retry-timeout=0s")
    assert (upload.exception(), download.exception()) == (None, None)
    bucket.pace = lambda *_: None
    assert download.result() == other.exported() == site.records()


def test_download_outlasts_the_stall_timeout(site, bucket):
    fill(site, 1_000_000)
    site.back_up()
    bucket.pace = lambda _, size: size > PIECE_BYTES and time.sleep(1.5 * PIECE_BYTES / size)
    assert site.exported("--stall-timeout=1s") == site.records()
    assert not any("Range" in request.headers for request in bucket.requests)


@pytest.mark.slow
def test_upload_outlasts_the_time_for_its_buffers(site, bucket):
    # Small segments keep the buffers of both sockets small, as on a real link.
    bucket.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1400)
    bucket.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, PIECE_BYTES)
    fill(site, 3_500_000)
    bucket.pace = lambda verb, size: verb == "PUT" and size > PIECE_BYTES and time.sleep(7 * PIECE_BYTES / size)
    site.back_up("--stall-timeout=1s", "--retry-timeout=0s")
    assert sum(len(request.body) > PIECE_BYTES for request in bucket.requests) == 1
    assert site.exported() == site.records()


@pytest.mark.slow
def test_stalled_upload_and_download_are_repeated(site, bucket):
    stalled, finished = set(), threading.Event()

    def pace(verb, size):
        if size > PIECE_BYTES and verb not in stalled:
            stalled.add(verb)
            finished.wait(TIMEOUT)
            finished.set()

    fill(site, 100_000)
    bucket.pace = pace
    site.back_up("--stall-timeout=1s")
    assert site.exported("--stall-timeout=1s") == site.records()
    assert (stalled, finished.is_set()) == ({"PUT", "GET"}, False)
    finished.set()


@pytest.mark.parametrize("scheme", ["s3", "az", "gs"])
@pytest.mark.slow
def test_every_store_reports_a_stall(site, bucket, scheme):
    site.repository, finished = f"{scheme}://backups", threading.Event()
    bucket.pace = lambda *_: finished.wait(TIMEOUT)
    bucket.rule = lambda _: (200, b"<")
    keys = {"AZURE_STORAGE_ACCOUNT": "a", "AZURE_STORAGE_KEY": "a2V5", "GOOGLE_SERVICE_ACCOUNT_KEY": GOOGLE_KEY}
    assert "after 1s without progress" in site.run("list", "--stall-timeout=1s", "--retry-timeout=0s", code=1, **keys).stderr
    assert "from 1s to 1h" in site.run("list", "--stall-timeout=0s", code=2, **keys).stderr
    finished.set()
