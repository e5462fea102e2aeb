"""Runs the `sh` blocks of a page of the manual."""

import os
import re
import subprocess

from harness.programs import CACHE, ROOT, built

BLOCK = re.compile(r"(<!-- not run: [^\n]*-->\n+)?```sh\n(.*?)```", re.DOTALL)


def run_page(page, command, manual=ROOT):
    """Runs the blocks in one shell, and returns the output. A failing command fails the test."""
    blocks = [code for skipped, code in BLOCK.findall((manual / "docs/guides/cli" / page).read_text()) if not skipped]
    assert blocks, f"{page} has no example that runs"
    directory = command.home / "bin"
    directory.mkdir(exist_ok=True)
    if not (directory / "kubectl-kv").exists():
        (directory / "kubectl-kv").symlink_to(built("kubectl-kv"))
    # Without a cluster's tools there may be no kubectl, which would only start the plugin.
    script = 'type kubectl > /dev/null 2>&1 || kubectl() { "kubectl-$1" "${@:2}"; }\n' + "".join(blocks)
    environment = command.with_env(PATH=f"{directory}:{CACHE / 'kubernetes'}:{os.environ['PATH']}").environment
    options = {"stdin": subprocess.DEVNULL, "capture_output": True, "text": True, "errors": "replace", "timeout": 900}
    done = subprocess.run(["bash", "-exc", script], env=environment, cwd=command.home, check=False, **options)
    assert done.returncode == 0, f"{done.stdout[-3000:]}\n{done.stderr[-3000:]}"
    return done.stdout
