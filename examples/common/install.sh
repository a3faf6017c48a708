# The steps of each example's `run`. They install into the user's cache, and only what has changed since the last run.
set -euo pipefail
unset CDPATH
if [ -n "${TIDEGATE:-}" ]; then
    binary=$(command -v "$TIDEGATE") || { echo "TIDEGATE=$TIDEGATE is not a program" >&2; exit 75; }
    TIDEGATE=$(cd "$(dirname "$binary")" && pwd)/$(basename "$binary")
fi
cd "$(dirname "$0")"
root=$(cd ../.. && pwd)
export INSTALLED="${XDG_CACHE_HOME:-$HOME/.cache}/tidegate/examples/${PWD##*/}"

# Two first runs must not install at once. `start` releases the lock.
if command -v flock > /dev/null; then
    mkdir -p "$INSTALLED"
    exec 9> "$INSTALLED/lock"
    flock 9
fi

lacks() {
    echo "this example needs $1" >&2
    exit 75
}

# need PROGRAM DESCRIPTION
need() {
    command -v "$1" > /dev/null || lacks "$2"
}

need_java() {
    need javac "a JDK, version 17 or later (apt install default-jdk-headless)"
    need mvn "Maven (apt install maven)"
}

# python_packages [FILE]: an environment with the packages of our client, and those in FILE.
python_packages() {
    python3 -c 'import sys, ensurepip; sys.exit(sys.version_info < (3, 11))' 2> /dev/null ||
        lacks "Python 3.11 or later, with venv (apt install python3-venv)"
    local wanted
    wanted=$(cat ../common/requirements.txt "$@")
    [ "$(cat "$INSTALLED/venv/wanted.txt" 2> /dev/null)" != "$wanted" ] || return 0

    echo "installing Python packages into $INSTALLED" >&2
    python3 -m venv --clear "$INSTALLED/venv"
    echo "$wanted" > "$INSTALLED/venv/requirements.txt"
    "$INSTALLED/venv/bin/python" -m pip install -q --disable-pip-version-check --no-deps -r "$INSTALLED/venv/requirements.txt"
    mv "$INSTALLED/venv/requirements.txt" "$INSTALLED/venv/wanted.txt"
}

# npm_packages PACKAGE@VERSION…: installs them into $INSTALLED/node_modules.
npm_packages() {
    need npm "Node.js 20 or later, with npm"
    [ "$(cat "$INSTALLED/npm-wanted.txt" 2> /dev/null)" != "$*" ] || return 0

    echo "installing npm packages into $INSTALLED" >&2
    npm install --prefix "$INSTALLED" --loglevel error --no-audit --no-fund --ignore-scripts --save-exact "$@" >&2
    echo "$*" > "$INSTALLED/npm-wanted.txt"
}

# jars POM FOLDER
jars() {
    local folder="$INSTALLED/$2"
    cmp -s "$1" "$folder/.pom" && return

    echo "installing jars into $folder" >&2
    rm -rf "$folder"
    mkdir -p "$folder"
    cp "$1" "$folder/pom.xml"
    mvn -q -B -f "$folder/pom.xml" dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$folder" >&2
    mv "$folder/pom.xml" "$folder/.pom"
}

# Runs the example's main.py.
start() {
    if [ -z "${TIDEGATE:-}" ]; then
        need make "make, or a built binary in TIDEGATE"
        make -s -C "$root" node
        TIDEGATE="${CARGO_TARGET_DIR:-$root/target}/local/tidegate"
    fi
    export TIDEGATE PYTHONPATH="$root/sdk/python:$root/examples/common" PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1
    exec "$INSTALLED/venv/bin/python" main.py "$@" 9>&-
}
