#!/usr/bin/env bash
# Makes a client of the contract, compiles it with a user's program, and runs that program. Nothing of it is committed.
# Usage: openapi/client.sh typescript|python|go|java [URL…]
#   URL      a node to run the program on, as http://127.0.0.1:8080; without one the client is only made and compiled
#   FOLDER   (environment) where to put it; default: clients/LANGUAGE in cargo's target folder
# Ends with 75, and says why, if this machine lacks the language's tools.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
root=$(dirname "$here")
language="${1:-}"
shift || true
folder="${FOLDER:-${CARGO_TARGET_DIR:-$root/target}/clients/$language}"

lacks() {
    echo "$*" >&2
    exit 75
}

# unchanged FILE…: whether the client in this folder was made of the same contract, program and FILEs (those that pin the tools).
unchanged() {
    made_of=$(cat "$here/client.sh" "$here/openapi.json" "$here/$language"/*.* "$@" | cksum)
    [ "$(cat .made 2>/dev/null)" = "$made_of" ] && return
    rm -f .made
    return 1
}

typescript() {
    local packages="${TIDEGATE_NODEJS:-$root/.node}"
    [ "$packages" != none ] || lacks "TIDEGATE_NODEJS=none"
    if ! [ -x "$packages/bin/node" ] || ! [ -d "$packages/node_modules" ]; then
        echo "client.sh: $packages/bin/node is missing: \`.ci/setup node\` makes it (\`make test\` does so by itself)" >&2
        exit 1
    fi
    packages=$(cd "$packages" && pwd)
    cd "$folder"
    program=("$packages/bin/node" build/example.js)
    unchanged "$here/package-lock.json" "$root/sdk/typescript/src/"{live/frames,types}.ts && return
    rm -rf client build live
    mkdir live
    cp "$here/typescript/"{example.ts,contract.ts,tsconfig.json} "$root/sdk/typescript/src/types.ts" .
    cp "$root/sdk/typescript/src/live/frames.ts" live
    echo '{"type": "commonjs", "private": true}' > package.json
    "$packages/bin/node" "$packages/node_modules/@hey-api/openapi-ts/bin/run.js" -i "$here/openapi.json" -o client \
        -p @hey-api/client-fetch @hey-api/typescript @hey-api/sdk --silent --no-log-file
    "$packages/bin/node" "$packages/node_modules/typescript/bin/tsc" --project . --typeRoots "$packages/node_modules/@types"
}

python() {
    local bin="${TIDEGATE_VENV:-$root/.venv}/bin" made
    if ! [ -x "$bin/openapi-python-client" ]; then
        echo "client.sh: $bin/openapi-python-client is missing: \`.ci/setup python-tools\` installs it (\`make clients\` does so by itself)" >&2
        exit 1
    fi
    bin=$(cd "$bin" && pwd)
    cd "$folder"
    program=("$bin/python" example.py)
    export PYTHONDONTWRITEBYTECODE=1
    unchanged "$root"/tests/oracle/requirements*.txt && return
    rm -rf tidegate_client
    cp "$here/python/example.py" .
    # A warning is something left out of the client.
    made=$("$bin/openapi-python-client" generate --path "$here/openapi.json" --config "$here/python/config.yaml" --meta none \
        --output-path tidegate_client --fail-on-warning 2>&1) || { echo "$made" >&2; exit 1; }
    "$bin/python" -m mypy --no-error-summary --follow-imports=silent --python-executable "$bin/python" --cache-dir .mypy_cache example.py
}

# Copies a package of sdk, so that its build leaves nothing in the source tree.
copy_package() {
    rm -rf sdk openapi
    mkdir sdk openapi
    cp -R "$root/sdk/$language" sdk
    cp "$here/openapi.json" openapi
}

# The steps are those of docs/guide/go.md.
go_() {
    command -v go > /dev/null || lacks "there is no Go"
    cd "$folder"
    program=(./example)
    orders=(./orders)
    unchanged "$root/sdk/go/"{go.sum,doc.go,example/main.go} && return
    copy_package
    go -C sdk/go generate

    rm -rf app
    mkdir -p app/orders
    cp "$here/go/main.go" app
    cp sdk/go/example/main.go app/orders
    go -C app mod init app 2> /dev/null
    go -C app mod edit -replace tidegate.dev/tidegate=../sdk/go
    go -C app get tidegate.dev/tidegate@v0.0.0
    go -C app build -o ../example .
    go -C app build -o ../orders ./orders
}

# The steps are those of docs/guide/java.md.
java_() {
    command -v javac > /dev/null || lacks "there is no Java compiler"
    command -v mvn > /dev/null || lacks "there is no Maven"
    cd "$folder"
    local java=(java -XX:TieredStopAtLevel=1 -cp "classes:sdk/java/target/*:sdk/java/target/dependency/*")
    program=("${java[@]}" Example)
    orders=("${java[@]}" Orders)
    unchanged "$root/sdk/java/"{pom.xml,example/Orders.java} && return
    copy_package
    mvn -q -B -f sdk/java install dependency:copy-dependencies > maven.log 2>&1 || { tail -n 30 maven.log >&2; exit 1; }
    javac -cp "sdk/java/target/*:sdk/java/target/dependency/*" -d classes "$here/java/Example.java" sdk/java/example/Orders.java
}

case "$language" in
    typescript | python) make=$language ;;
    go | java) make=${language}_ ;; # Their own names are programs.
    *)
        sed -n '2,6s/^# //p' "$0" >&2
        exit 2
        ;;
esac
mkdir -p "$folder"
folder=$(cd "$folder" && pwd)
"$make"
echo "$made_of" > .made
for url in "$@"; do
    "${program[@]}" "${url%/}"
done
# The example of the guide has to go on to the second address.
[ -z "${orders:-}" ] || [ $# = 0 ] || [ "$("${orders[@]}" "http://127.0.0.1:9,${1%/}")" = "ann tea" ]
