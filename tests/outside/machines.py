"""Machines made of Linux namespaces: each has its own address, names and files. They need root.

All of them are inside one network namespace without a route to any other, and they end with the script.
"""

import contextlib
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
NETWORK = "10.77.0"
# The folders in which each machine has its own changes.
OWN_FOLDERS = ["/etc", "/var", "/usr/local"]


def run(*command, **options):
    """Returns the output of a command that must succeed."""
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True, **options)
    if done.returncode != 0:
        raise RuntimeError(f"{' '.join(map(str, command))}\n{done.stdout}{done.stderr}")
    return done.stdout


def until(what, look, seconds=90):
    """Returns the first true result of `look`."""
    deadline = time.monotonic() + seconds
    while not (found := look()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"not within {seconds} s: {what}")
        time.sleep(0.2)
    return found


def isolate(*programs):
    """Runs the script again as the first process of new namespaces, and makes their network."""
    if missing := [name for name in ["ip", "unshare", "nsenter", "setpriv", *programs] if not shutil.which(name)]:
        sys.exit(f"please install: {' '.join(missing)}")
    if os.geteuid() != 0:
        sys.exit("namespaces need root")
    if os.environ.get("IS_ISOLATED") != "1":
        namespaces = ["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
        command = ["unshare", *namespaces, sys.executable, "-B", "-u", *sys.argv]
        os.execvpe("unshare", command, os.environ | {"IS_ISOLATED": "1"})

    for name in [name for name in os.environ if name.lower().endswith("_proxy") or name.startswith("TIDEGATE")]:
        del os.environ[name]
    run("ip", "link", "set", "lo", "up")
    run("ip", "link", "add", "switch", "type", "bridge")
    run("ip", "address", "add", f"{NETWORK}.1/24", "dev", "switch")
    run("ip", "link", "set", "switch", "address", "02:00:00:00:00:01", "up")


def end_all():
    """Ends all other processes of the script's own namespace, and waits for them."""
    if os.getpid() != 1:
        raise RuntimeError("the script has no namespace of its own")
    with contextlib.suppress(ProcessLookupError, ChildProcessError):
        os.kill(-1, signal.SIGKILL)
        while True:
            os.wait()


def overlay_script(folder, hosts):
    """The shell commands that give a mount namespace its own system folders, and the shared file of names."""
    lines = []
    for target in OWN_FOLDERS:
        upper, work = (Path(f"{folder}/{part}{target}") for part in ["upper", "work"])
        upper.mkdir(parents=True)
        work.mkdir(parents=True)
        lines.append(f"mount -t overlay overlay -o lowerdir={target},upperdir={upper},workdir={work} {target}")
    return " && ".join([*lines, f"mount --bind {hosts} /etc/hosts"])


def set_names(hosts, addresses):
    """Writes the file of names in place, so that each machine sees the change."""
    lines = ["127.0.0.1 localhost", *(f"{address} {name}" for name, address in addresses.items())]
    with open(hosts, "r+" if hosts.exists() else "w") as file:
        file.write("\n".join(lines).ljust(4_000) + "\n")


class Machine:
    def __init__(self, folder, number, hosts):
        self.address = f"{NETWORK}.{number}"
        script = f"{overlay_script(folder, hosts)} && echo && exec sleep infinity"
        self.holder = subprocess.Popen(["unshare", "--net", "--mount", "sh", "-c", script], stdout=subprocess.PIPE)
        assert self.holder.stdout.readline(), "the folders were not mounted"
        self.enter = ["nsenter", "--target", str(self.holder.pid), "--net", "--mount"]

        run("ip", "link", "add", f"port{number}", "type", "veth", "peer", "eth0", "netns", self.holder.pid)
        run("ip", "link", "set", f"port{number}", "master", "switch", "up")
        self.run("ip", "address", "add", f"{self.address}/24", "dev", "eth0")
        for device in ["lo", "eth0"]:
            self.run("ip", "link", "set", device, "up")

    def run(self, *command, **options):
        return run(*self.enter, *command, **options)

    def close(self):
        self.holder.kill()
        self.holder.wait()
