"""Starts, measures and ends child processes."""

import contextlib
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path


def spawn(stack, command, **arguments):
    """Starts a process in a group of its own. `stack` kills the group, which includes the children of the process."""
    child = subprocess.Popen(list(map(str, command)), start_new_session=True, text=True, **arguments)
    stack.callback(kill, child)
    return child


def kill(child):
    with contextlib.suppress(ProcessLookupError):
        os.killpg(child.pid, signal.SIGKILL)
    child.wait()
    # The data can be removed only after the children have stopped writing.
    deadline = time.monotonic() + 3
    with contextlib.suppress(ProcessLookupError):
        while time.monotonic() < deadline:
            os.killpg(child.pid, 0)
            time.sleep(0.05)


def output(*command, **arguments):
    """Runs a command and returns what it printed. Exits if the command fails."""
    with contextlib.ExitStack() as stack:
        child = spawn(stack, command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, **arguments)
        printed, errors = child.communicate()
    if child.returncode:
        sys.exit(f"`{Path(command[0]).name} {command[1]}` failed: {(errors or printed).strip()[-2000:]}")
    return printed


def cpu_seconds(pids):
    # Linux's CPU clock of a process. The ticks in /proc are too coarse for a short round.
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)


def compiler_seconds(pids):
    """The CPU time of the JIT compilers' threads. It is 0 for a process that is not a JVM."""
    nanoseconds = 0
    for task in (task for pid in pids for task in Path(f"/proc/{pid}/task").iterdir()):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if "CompilerThre" in (task / "comm").read_text():
                nanoseconds += int((task / "schedstat").read_text().split()[0])
    return nanoseconds / 1e9


def disk_seconds():
    """How long the disk with the data has been busy. It is 0 for a file system without a block device."""
    device = os.stat(tempfile.gettempdir()).st_dev
    statistics = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
    return int(statistics.read_text().split()[9]) / 1e3 if statistics.exists() else 0


def resident_kib(pids, field="VmRSS"):
    """The resident memory now, or with the field `VmHWM` its peak."""
    return sum(int(re.search(rf"{field}:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) for pid in pids)
