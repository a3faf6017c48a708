"""Starts the processes of an example on free ports of the loopback address, and leaves nothing behind."""

import argparse
import atexit
import contextlib
import os
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
import webbrowser
from concurrent.futures import Future
from pathlib import Path

from tidegate import Tidegate

INSTALLED = Path(os.environ["INSTALLED"])
# A wait fails after this time.
PATIENCE_SECONDS = int(os.environ.get("PATIENCE_SECONDS", 600))


class Process:
    """A program that can be killed and started again. Its output goes to a log, or with `show` to the terminal."""

    def __init__(self, stage, name, command, show=False, stop_signal=signal.SIGKILL, **options):
        self.name = name
        self.log = stage.folder / f"{name}.log"
        self._command = list(map(str, command))
        self._show = show and not stage.options.check
        self._stop_signal = stop_signal
        self._options = options | {"stdin": subprocess.DEVNULL, "start_new_session": True}
        self.child = None
        # Whether the example goes on if the user kills this process.
        self.may_end = False

    def start(self):
        with self.log.open("a") as log:
            self.child = subprocess.Popen(self._command, stdout=None if self._show else log, stderr=log, **self._options)

    def kill(self):
        child, self.child = self.child, None
        if child and child.poll() is None:
            os.killpg(child.pid, self._stop_signal)
            child.wait()

    def crash(self):
        """`kill -9`, and a new start."""
        self.kill()
        self.start()

    def has_ended(self):
        return self.child is not None and self.child.poll() is not None


class Cluster:
    """`urls` are for HTTP, and `bootstrap` is for Kafka's clients."""

    def __init__(self, nodes, urls, bootstrap):
        self.nodes = nodes
        self.urls = urls
        self.bootstrap = bootstrap


class Stage:
    def __init__(self, stack, options):
        self.options = options
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="tidegate-example-")))
        self.stack = stack
        self._processes = []
        self._tasks = []
        os.environ.update(TMPDIR=str(self.folder), no_proxy="127.0.0.1")

    def port(self):
        """A port that the system gives to nobody else. A server can listen on it, also after a restart."""
        holder = self.stack.enter_context(socket.socket())
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", 0))
        return holder.getsockname()[1]

    def start(self, name, *command, **options):
        process = Process(self, name, command, **options)
        self._processes.append(process)
        self.stack.callback(process.kill)
        process.start()
        return process

    def python(self, name, *arguments):
        return self.start(name, sys.executable, *arguments, show=True)

    def java(self, name, *arguments, **options):
        flags = ["-Xmx1500m", "-XX:+UseSerialGC", "-XX:-UsePerfData", f"-Djava.io.tmpdir={self.folder}"]
        return self.start(name, "java", *flags, "-cp", INSTALLED / "libs/*", *arguments, **options)

    def cluster(self, count=1, settings=None):
        """Starts nodes with these configs, unless --bootstrap names a cluster."""
        if self.options.bootstrap:
            return Cluster([], None, self.options.bootstrap)

        addresses = [{door: f"127.0.0.1:{self.port()}" for door in ["CLIENT", "KAFKA", "PEER"]} for _ in range(count)]
        voters = ",".join(f"{number}@{own['PEER']}" for number, own in enumerate(addresses, 1))
        shared = {"controller.quorum.voters": voters, "cluster.secret": os.urandom(16).hex()} | (settings or {})
        nodes = []
        for number, own in enumerate(addresses, 1):
            listeners = ",".join(f"{door}://{address}" for door, address in own.items())
            flags = [f"--set={name}={value}" for name, value in (shared | {"node.id": number, "listeners": listeners}).items()]
            name = f"node-{number}"
            nodes.append(self.start(name, os.environ["TIDEGATE"], "serve", "--data-dir", self.folder / name, *flags))

        urls = [f"http://{own['CLIENT']}" for own in addresses]
        for url in urls:
            self.until_served(f"{url}/readyz")
        print(f"The console is at {urls[0]}/console/")
        return Cluster(nodes, ",".join(urls), ",".join(own["KAFKA"] for own in addresses))

    def client(self, cluster):
        """A client that is closed while the nodes still run. If they have failed, the end does not wait for it."""
        client = Tidegate(cluster.urls)
        atexit.unregister(client.close)
        closing = threading.Thread(target=client.close, daemon=True)
        self.stack.callback(closing.join, 2)
        self.stack.callback(closing.start)
        return client

    def in_background(self, work, *arguments):
        """Runs a function on a thread that does not delay the end. Its error ends the example."""
        future = Future()
        self._tasks.append(future)

        def run():
            try:
                future.set_result(work(*arguments))
            except Exception as error:
                future.set_exception(error)

        threading.Thread(target=run, daemon=True).start()
        return future

    def until(self, what, probe):
        """Returns the first true result of `probe`. It fails if a process or a task has failed meanwhile."""
        end = time.monotonic() + PATIENCE_SECONDS
        while not (result := probe()):
            for process in self._processes:
                has_failed = process.has_ended() and process.child.returncode and not process.may_end
                assert not has_failed, f"{process.name} has failed"
            for task in self._tasks:
                if task.done():
                    task.result()
            assert time.monotonic() < end, f"waited in vain for {what}"
            time.sleep(0.05)
        return result

    def until_served(self, url):
        def answers():
            with contextlib.suppress(OSError), urllib.request.urlopen(url, timeout=10):
                return True

        self.until(url, answers)

    def show(self, url):
        print(f"Open {url}")
        if sys.stdout.isatty() and (sys.platform == "darwin" or {"DISPLAY", "WAYLAND_DISPLAY"} & os.environ.keys()):
            webbrowser.open(url)

    def stay(self, status=None):
        """Waits for Ctrl-C, and prints `status()` every two seconds."""
        print("Ctrl-C ends the example.")
        while True:
            end = time.monotonic() + 2
            self.until("the next status", lambda: time.monotonic() > end)
            if status:
                print(status())

    def print_logs(self):
        for process in self._processes:
            lines = process.log.read_text(errors="replace").splitlines()[-25:]
            print(f"\n--- the end of the log of {process.name}", *(line[:400] for line in lines), sep="\n", file=sys.stderr)


def run(main, is_portable=False):
    """Calls `main(stage)`. A portable example needs only Kafka's protocol for its check."""
    parser = argparse.ArgumentParser(prog="run", description=sys.modules["__main__"].__doc__)
    parser.add_argument("--check", action="store_true", help="kill some processes, check the result, and end")
    parser.set_defaults(bootstrap=None)
    if is_portable:
        parser.add_argument("--bootstrap", help="run the check without kills on this empty cluster, and print its time")
    options = parser.parse_args()
    options.check |= bool(options.bootstrap)

    stops = [signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT]
    for stop in stops:
        signal.signal(stop, signal.default_int_handler)
    with contextlib.ExitStack() as stack:
        stage = Stage(stack, options)
        try:
            main(stage)
        except (KeyboardInterrupt, BrokenPipeError):
            sys.exit(130 if options.check else 0)
        except Exception:
            stage.print_logs()
            raise
        finally:
            # A second Ctrl-C must not stop the cleaning.
            for stop in stops:
                signal.signal(stop, signal.SIG_IGN)
