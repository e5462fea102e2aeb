"""Installs the Go client of the last commit from a Git URL, with the commands of its README, and runs its tour."""

import os
import re
import subprocess
from pathlib import Path

from harness.member import Member
from harness.ports import free_ports
from harness.programs import ROOT, output

MODULE = "kvfleet.invalid/kvfleet.git/clients/go"


def test_module_from_a_git_url_runs_its_tour(member: Member, tmp_path: Path) -> None:
    project = tmp_path / "project"
    project.mkdir()
    environment = {
        "PATH": os.environ["PATH"],
        "HOME": str(tmp_path),
        "GOCACHE": output("go", "env", "GOCACHE"),
        "GOFLAGS": "-modcacherw",
        "URL": f"file://{ROOT}",
        "KVFLEET_ENDPOINT": member.endpoint("acme"),
        "KVFLEET_TOKEN": member.tokens["acme"],
        # Nothing listens on this port, so the installation cannot use the network.
        "HTTPS_PROXY": f"http://127.0.0.1:{free_ports(1)[0]}",
        "GOPROXY": "off",
        "GIT_ALLOW_PROTOCOL": "file:https",
    }

    def run(script: str) -> str:
        return subprocess.check_output(["bash", "-euc", script], cwd=project, env=environment, text=True)

    run("go mod init example/tour")
    run(re.search(r"```sh\n(.*?)```", (ROOT / "clients/go/README.md").read_text(), re.DOTALL)[1])
    installed = Path(run(f"go list -m -f '{{{{.Dir}}}}' {MODULE}").strip())
    assert installed.is_relative_to(tmp_path)
    assert (installed / "LICENSE").read_text() == (ROOT / "LICENSE").read_text()

    (project / "main.go").write_text((installed / "examples/tour/main.go").read_text())
    assert "get: hello\n" in run("go mod tidy && go run .")
