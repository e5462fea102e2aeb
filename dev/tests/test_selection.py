"""No test is left out without notice: each test binary belongs to a make target, and the named tests exist."""

import json
import re
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def output(*command):
    return subprocess.run(command, cwd=ROOT, check=True, capture_output=True, text=True).stdout


def targets(kind):
    packages = json.loads(output("cargo", "metadata", "--no-deps", "--format-version=1"))["packages"]
    return [target for package in packages for target in package["targets"] if target["kind"] == [kind]]


def variable(name):
    return output("make", "--silent", f"--eval=show: ; @echo $({name})", "show").split()


def test_every_test_binary_has_a_unique_name_and_runs_somewhere():
    names = [target["name"] for target in targets("test")]
    assert len(set(names)) == len(names)

    recipes = output("make", "--dry-run", "test-api", "test-fleet", "faults", "upgrade") + (ROOT / "dev/cluster/upgrade").read_text()
    # These run for an hour, or on a cluster of their own.
    on_request = {"soak", "nodes", "lost_cluster"}
    selected = {*re.findall(r"--test (\w+)", recipes), *variable("E2E_SUITES"), *on_request}
    assert selected == {target["name"] for target in targets("test") if not target["test"]}


def test_every_smoke_test_exists():
    """nextest fails only if it finds none of them."""
    for test in variable("SMOKE_TESTS"):
        module, _, name = test.rpartition("::")
        assert f"fn {name}(" in (ROOT / "e2e/tests" / (f"e2e/{module}.rs" if module else "uninstall.rs")).read_text()


def test_no_program_has_unit_tests():
    """The make targets run only the unit tests of libraries."""
    sources = [Path(target["src_path"]) for target in targets("bin")]
    assert sources
    assert [source for source in sources if re.search(r"#\[(cfg\(test|(tokio::)?test)", source.read_text())] == []
