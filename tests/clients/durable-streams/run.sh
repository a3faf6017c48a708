#!/bin/sh
# Runs the Durable Streams protocol's own test suite, and then its published clients while a leader is killed.
# Needs Python 3.11, and Node.js 20 or later. With CLIENTS_DIR, the packages stay in that folder for the next run.
# Usage: run.sh PATH_TO_TIDEGATE [one-node] [follower] [clients]
set -eu
tidegate="$(realpath "${1:?usage: run.sh PATH_TO_TIDEGATE}")"
shift
here="$(cd "$(dirname "$0")" && pwd)"
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
trap 'exit 1' INT TERM
mkdir -p "${CLIENTS_DIR:=$work}"
cd "$CLIENTS_DIR"

npm install --prefix . --loglevel error --no-audit --no-fund --ignore-scripts --save-exact \
    @durable-streams/server-conformance-tests@0.3.6 vitest@4.1.12 fast-check@4.11.1 \
    @durable-streams/client@0.2.7 @durable-streams/aisdk-transport@0.0.7 ai@6.0.347 \
    @durable-streams/y-durable-streams@0.2.7 yjs@13.6.33 y-protocols@1.0.7 lib0@0.2.121 >/dev/null
[ -d venv ] || python3 -m venv venv
venv/bin/pip install -q --disable-pip-version-check durable-streams==0.1.0 httpx==0.29.0

cp "$here"/*.mjs "$here/client.py" .
node check.mjs "$tidegate" "$work" "$@"
