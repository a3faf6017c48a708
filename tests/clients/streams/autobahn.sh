#!/bin/sh
# Runs Autobahn's WebSocket suite against /v1/ws-echo, which exists only in a binary that is built with `--features tidegate-api/echo`.
# Needs Python 3.11, and Python 2.7 with pip (PYTHON2, pyenv or python2.7). With REPORT_DIR, the suite's report stays in that folder.
# Usage: autobahn.sh PATH_TO_TIDEGATE
set -eu
tidegate="$(realpath "${1:?usage: autobahn.sh PATH_TO_TIDEGATE}")"
here="$(cd "$(dirname "$0")" && pwd)"
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
trap 'exit 1' INT TERM

# The command of pyenv's Python fails unless its version is selected.
: "${PYTHON2:=$(ls "${PYENV_ROOT:-$HOME/.pyenv}"/versions/2.7*/bin/python 2>/dev/null | tail -n 1)}"
: "${PYTHON2:=python2.7}"
"$PYTHON2" -m pip --version >/dev/null 2>&1 || { echo "Autobahn needs Python 2.7 with pip: set PYTHON2, or pyenv install 2.7" >&2; exit 1; }
"$PYTHON2" -m pip install -q --disable-pip-version-check --target "$work/suite" autobahntestsuite==25.10.1
PYTHONPATH="$here" python3 -B - "$tidegate" "$PYTHON2" "$work" "${REPORT_DIR:-$work/report}" <<'END'
import collections, json, pathlib, subprocess, sys, urllib.error
from node import Node

binary, python2, work, report = sys.argv[1:]
# The four cases of section 9 send 8 and 16 MiB, and the node takes 4 MiB. Sections 12 and 13 need permessage-deflate.
EXCLUDED = ["9.1.5", "9.1.6", "9.2.5", "9.2.6", "12.*", "13.*"]
# The suite ends without an error if a connection fails. So the cases are counted.
CASES = 297
# PYTHONPATH is not enough, because the package zope needs its .pth file.
START = "import site, sys; site.addsitedir(sys.argv.pop(1)); from autobahntestsuite.wstest import run; run()"

with Node(binary, f"{work}/data") as node:
    try:
        node.call("GET", "/v1/ws-echo")
    except urllib.error.HTTPError as error:
        if error.code == 404:
            sys.exit("the binary has no /v1/ws-echo: build it with --features tidegate-api/echo")
    servers = [{"agent": "tidegate", "url": f"ws://{node.address}/v1/ws-echo"}]
    spec = pathlib.Path(work, "spec.json")
    spec.write_text(json.dumps({"outdir": report, "servers": servers, "cases": ["*"], "exclude-cases": EXCLUDED}))
    subprocess.run([python2, "-c", START, f"{work}/suite", "-m", "fuzzingclient", "-s", spec], stdout=subprocess.DEVNULL, check=True)

cases = json.loads(pathlib.Path(report, "index.json").read_text()).get("tidegate", {})
print(f"{len(cases)} of {CASES} cases")
passed = len(cases) == CASES
for title, field in (("behaviour", "behavior"), ("close", "behaviorClose")):
    for outcome, count in collections.Counter(case[field] for case in cases.values()).most_common():
        print(f"{title}: {count} {outcome}", *(name for name, case in cases.items() if case[field] == outcome != "OK"))
        passed &= outcome in ("OK", "NON-STRICT", "INFORMATIONAL")
sys.exit(0 if passed else 1)
END
