"""A process of `kvbackup restore --standby`, with its status, log and report."""

import contextlib
import json
import os
import signal
import subprocess
from datetime import datetime

import httpx
from harness.ports import free_ports
from harness.programs import TIMEOUT, wait_for


def unix_ms(text):
    return round(datetime.fromisoformat(text).timestamp() * 1000)


class Follower:
    def __init__(self, command, variables, log, http):
        self.log, self.report_file, self.http = log, log.with_suffix(".json"), http
        self.address = f"127.0.0.1:{free_ports(1)[0]}"
        flags = ["--log-format=json", f"--status-address={self.address}", f"--report-file={self.report_file}"]
        with log.open("w") as file:
            self.process = subprocess.Popen([*command, *flags], env=variables, stdout=subprocess.DEVNULL, stderr=file)

    def kill(self):
        self.process.kill()
        self.process.wait(TIMEOUT)

    def terminate(self):
        self.process.terminate()
        assert "interrupted by a signal" in self.finish(code=1)["failures"][0]["message"]

    @contextlib.contextmanager
    def paused(self):
        self.process.send_signal(signal.SIGSTOP)
        os.waitpid(self.process.pid, os.WUNTRACED)
        try:
            yield
        finally:
            self.process.send_signal(signal.SIGCONT)

    def finish(self, code=0):
        """Waits for the exit, and returns the report."""
        assert self.process.wait(2 * TIMEOUT) == code, self.log_tail()
        return {"warnings": []} | json.loads(self.report_file.read_text())

    def warned(self, kind, name):
        return any(kind in warning and f'"{name}"' in warning for warning in self.finish()["warnings"])

    def log_tail(self):
        return f"--- the end of {self.log}\n{self.log.read_text()[-3000:]}"

    def events(self, message):
        # The last line may be incomplete.
        return [event for event in map(json.loads, self.log.read_text().split("\n")[:-1]) if event["message"] == message]

    def logged(self, message):
        """Returns the tenant of each log line with this message, sorted."""
        return sorted(event["tenant"] for event in self.events(message))

    def status(self):
        """Returns the `standby` of the status, with its tenants by name."""

        def attempt():
            assert self.process.poll() is None, f"the follower has exited with {self.process.returncode}\n{self.log_tail()}"
            return self.http.get(f"http://{self.address}/status").json().get("standby")

        status = wait_for("the follower's status", attempt, retry_on=httpx.TransportError)
        return status | {"tenants": {tenant["name"]: tenant for tenant in status["tenants"]}}

    def points(self):
        return {name: tenant["pointMs"] for name, tenant in self.status()["tenants"].items()}

    def wait_for(self, description, condition):
        """Returns the first status that meets `condition`. Some changes are only noticed once a minute."""
        try:
            return wait_for(description, lambda: condition(status := self.status()) and status, timeout=60 + TIMEOUT)
        except TimeoutError:
            print(str(self.status())[:3000], self.log_tail(), sep="\n")
            raise

    def reach(self, points):
        """Waits until these tenants have at least these recovery points."""

        def has_points(status):
            return all((status["tenants"].get(name, {}).get("pointMs") or 0) >= point for name, point in points.items())

        return self.wait_for("the newest recovery points", has_points)

    def catch_up(self, points):
        """Like `reach`, but the standby must also be current, and have no other tenant."""
        self.reach(points)
        return self.wait_for("a current standby", lambda status: status["current"] and status["tenants"].keys() == points.keys())

    def problem(self, *reasons):
        """Waits for a problem with one of these reasons."""

        def matching(status):
            return [problem for problem in status["problems"] if problem["reason"] in reasons]

        status = self.wait_for(f"the problem {' or '.join(reasons)}", matching)
        assert not status["current"], status
        return matching(status)[0]
