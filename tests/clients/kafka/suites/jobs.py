"""What all suites share. A suite is a module with a function `jobs()`."""

import contextlib
import dataclasses
import os
import signal
import subprocess
from collections.abc import Callable
from pathlib import Path

HERE = Path(__file__).resolve().parent
PASSED, FAILED, SKIPPED = "passed", "failed", "skipped"
running = set()


@dataclasses.dataclass
class Job:
    """Tests that run together. `run(target, log)` returns the result of each test by its name."""

    name: str
    run: Callable
    settings: dict = dataclasses.field(default_factory=dict)
    # Jobs that disturb each other have different labels.
    label: str = ""

    @property
    def cluster(self):
        """Jobs with the same value share a cluster."""
        return self.label, str(self.settings)


def install(suite):
    return Path(subprocess.check_output([HERE / "install.sh", suite], text=True).strip())


def kill(child):
    with contextlib.suppress(ProcessLookupError):
        os.killpg(child.pid, signal.SIGKILL)


def execute(command, log, seconds, environment=None, folder=None):
    """Runs a command for a limited time, and appends its output to `log`. Returns its success and its output."""
    with log.open("a+", errors="replace") as file:
        print("$", *command, file=file, flush=True)
        start = file.tell()
        streams = {"stdin": subprocess.DEVNULL, "stdout": file, "stderr": file}
        child = subprocess.Popen(command, env=os.environ | (environment or {}), cwd=folder, process_group=0, **streams)
        running.add(child)
        try:
            child.wait(seconds)
        except subprocess.TimeoutExpired:
            print(f"killed after {seconds} seconds", file=file)
        kill(child)
        running.remove(child)

        file.seek(start)
        return child.wait() == 0, file.read()
