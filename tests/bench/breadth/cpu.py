"""Counts the CPU time of a tree of processes."""

import contextlib
import ctypes
import os
import platform
import struct
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

PERF_EVENT_OPEN = {"x86_64": 298, "aarch64": 241}
SOFTWARE, TASK_CLOCK, CLOSE_ON_EXEC = 1, 1, 8
#: `inherit` and `exclude_kernel`. The task clock ignores the second flag, but only root may omit it.
FLAGS = 1 << 1 | 1 << 5


class CpuClock:
    """Counts the processes that `start` creates, with all their threads and children.

    It uses the task clock of perf, because /proc has the time of a child that has exited only in ticks of 10 ms.
    """

    def __init__(self, stack: contextlib.ExitStack, start):
        def start_counted():
            attributes = struct.pack("=IIQ24xQ16x", SOFTWARE, 64, TASK_CLOCK, FLAGS)
            arguments = map(ctypes.c_long, (0, -1, -1, CLOSE_ON_EXEC))
            self.counter = ctypes.CDLL(None, use_errno=True).syscall(PERF_EVENT_OPEN[platform.machine()], attributes, *arguments)
            if self.counter < 0:
                raise OSError(ctypes.get_errno(), "cannot count CPU time: run as root, or set kernel.perf_event_paranoid to 2")
            stack.callback(os.close, self.counter)
            self.started = stack.enter_context(start())
            self.processes = Path("/proc/thread-self/children").read_text().split()

        # The counter also counts the thread that opens it, so that thread ends here.
        with ThreadPoolExecutor(1) as thread:
            thread.submit(start_counted).result()

    def nanoseconds(self):
        return struct.unpack("=Q", os.read(self.counter, 8))[0]

    def wait_until_idle(self, timeout):
        """Waits until the processes use less than a tenth of a core, or for `timeout` seconds."""
        deadline = time.monotonic() + timeout
        while time.monotonic() < deadline:
            before = self.nanoseconds()
            time.sleep(0.003)
            if self.nanoseconds() - before < 300_000 and not self.has_busy_thread():
                return

    def has_busy_thread(self):
        """Whether a thread runs, or waits for a core or the disk."""
        for process in self.processes:
            for thread in os.scandir(f"/proc/{process}/task"):
                with contextlib.suppress(OSError), open(f"{thread.path}/stat", "rb", buffering=0) as file:
                    if file.read(64).rpartition(b") ")[2].startswith((b"R", b"D")):
                        return True
        return False
