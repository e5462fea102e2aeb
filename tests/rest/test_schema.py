"""Whatever the OpenAPI document allows, and much that it does not: no answer of 5xx, and none that the document does not have.

`KVFLEET_SEED` repeats a run, `KVFLEET_SCALE` makes it longer.
"""

import os
import random
import subprocess
import sys

import pytest
from harness import member as members
from harness.sizes import scaled

pytestmark = pytest.mark.interop

#: Another tenant would be 403 at once, and a revision that is yet to come is 503 by design (test_http.py asks for both). One `key=` alone is
#: a call of its own, whose answer is a value and no JSON. A feed waits for a change, and as a stream has no end.
FIXED = """
hooks = "hooks.py"

[parameters]
tenant = "@me"
min_revision = 1
revision = 1

[[operations]]
include-path = "/api/v1/tenants/{tenant}/keys"
parameters = { key = ["a", "b"] }

[[operations]]
include-path = "/api/v1/tenants/{tenant}/changes"
parameters = { timeout = "0s", since = 1 }
"""

#: How lines of JSON are sent: as the text that the document says they are.
HOOKS = """
import schemathesis

schemathesis.serializer.alias("application/x-ndjson", "text/plain")
"""

#: What each answer is held against.
CHECKS = ["not_a_server_error", "status_code_conformance", "content_type_conformance", "response_schema_conformance"]


def test_no_answer_is_a_failure_or_undocumented(tmp_path):
    seed = os.environ.get("KVFLEET_SEED") or str(random.randrange(2**32))
    seconds = scaled(quick=15, full=45)
    print(f"KVFLEET_SEED={seed}")
    (tmp_path / "schemathesis.toml").write_text(FIXED)
    (tmp_path / "hooks.py").write_text(HOOKS)
    with members.with_tenants() as member:
        command = [
            *(sys.executable, "-m", "schemathesis.cli", "run", f"{member.url}/api/v1/openapi.json"),
            *("--header", f"Authorization: Bearer {member.tokens['acme']}"),
            *("--checks", ",".join(CHECKS), "--phases", "examples,coverage,fuzzing", "--max-time", str(seconds)),
            *(
                "--seed",
                seed,
                "--generation-database",
                "none",
                "--no-color",
                "--warnings",
                "off",
                "--request-timeout",
                "30",
                "--output-sanitize",
                "false",
            ),
        ]
        ended = subprocess.run(command, check=False, cwd=tmp_path, capture_output=True, text=True, timeout=seconds + 120)
    print(ended.stdout[-4_000:])
    assert ended.returncode == 0, f"KVFLEET_SEED={seed}\n{ended.stdout[-20_000:]}\n{ended.stderr[-4_000:]}"
