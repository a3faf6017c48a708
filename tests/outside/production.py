#!/usr/bin/env python3
"""Follows the guide's pages for a production cluster word for word, on machines made of namespaces.

Usage: production.py PATH_OF_TIDEGATE. The machines have no systemd and no SSH server, so small scripts stand in for
`systemctl`, `ssh` and `sudo`. All other commands are real.
"""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from machines import ROOT, Machine, end_all, isolate, overlay_script, run, set_names
from pages import follow, write_script

PAGES = ["production.md", "maintain.md"]
HOSTS = [f"node{number}" for number in range(1, 6)]

SUDO = """#!/bin/sh
[ "$1" != -u ] || { user=$2; shift 2; exec setpriv --reuid "$user" --regid "$user" --clear-groups "$@"; }
exec "$@"
"""
# It takes the command, the user and the environment from the installed unit.
SYSTEMCTL = r"""#!/bin/bash
set -e
setting() { sed -n "s/^$1=-\?//p" /etc/systemd/system/tidegate.service; }
stop() { kill "$(cat /var/tidegate.pid)" 2> /dev/null || true; flock /var/tidegate.pid true; : > /var/tidegate.pid; }
start() {
    user=$(setting User)
    install -d -o "$user" -g "$user" -m "$(setting StateDirectoryMode)" "/var/lib/$(setting StateDirectory)"
    exec 9> /var/tidegate.pid && flock 9
    env -i $(cat "$(setting EnvironmentFile)") setpriv --reuid "$user" --regid "$user" --clear-groups \
        $(setting ExecStart) < /dev/null >> /var/tidegate.log 2>&1 &
    echo $! >&9
    [[ "$*" = *--no-block* ]] || until curl -skf -o /dev/null https://127.0.0.1:8080/readyz; do sleep 0.2; done
}
case "$1" in
    daemon-reload) ;;
    enable | start) ! flock -n /var/tidegate.pid true || start "$@" ;;
    disable | stop) stop ;;
    restart) stop; start ;;
    *) exit 2 ;;
esac
"""


def workstation(folder, binary, machines, hosts):
    """A shell in an unpacked release."""
    run(ROOT / "deploy/package.sh", "archive", binary, folder)
    run("tar", "-C", folder, "-xf", next(folder.glob("*.tar.gz")))
    tools = folder / "tools"
    tools.mkdir()
    write_script(tools / "sudo", SUDO)
    write_script(tools / "systemctl", SYSTEMCTL)
    cases = [f'{name}) shift; exec {" ".join(it.enter)} sh -c "umask 022; $*" ;;' for name, it in machines.items()]
    write_script(tools / "ssh", f'#!/bin/sh\ncase "$1" in {" ".join(cases)} *) exit 255 ;; esac\n')
    # On a terminal, curl shows no progress.
    write_script(tools / "curl", f'#!/bin/sh\nexec {shutil.which("curl")} --no-progress-meter "$@"\n')

    environment = {"PATH": f"{tools}:/usr/local/bin:/usr/sbin:{os.environ['PATH']}", "HOME": folder}
    script = f"{overlay_script(folder / 'workstation', hosts)} && exec bash"
    options = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "env": environment}
    return subprocess.Popen(["unshare", "--mount", "sh", "-c", script], cwd=next(folder.glob("tidegate-*/")), **options)


def main():
    isolate("openssl", "curl", "prometheus", "promtool", "useradd")
    run("promtool", "test", "rules", ROOT / "deploy/prometheus/alerts-test.yml")
    print("ok: the tests of the alerts")
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        folder.chmod(0o755)
        hosts = folder / "hosts"
        set_names(hosts, {})
        try:
            machines = {host: Machine(folder / host, 10 + number, hosts) for number, host in enumerate(HOSTS, 1)}
            set_names(hosts, {host: machine.address for host, machine in machines.items()})
            shell = workstation(folder, Path(sys.argv[1]).resolve(), machines, hosts)
            for page in PAGES:
                follow(page, shell, folder / "output")
        except (AssertionError, TimeoutError):
            for log in sorted(folder.glob("node*/upper/var/tidegate.log")):
                print(f"== {log.relative_to(folder)}", *log.read_text().splitlines()[-6:], sep="\n")
            raise
        finally:
            end_all()


if __name__ == "__main__":
    main()
