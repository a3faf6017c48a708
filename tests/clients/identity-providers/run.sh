#!/bin/sh
# Installs Keycloak and oidc-provider, and uses their tokens on a node (see check.py).
# Needs Python 3.11, Node.js 20 or later, and Java 17 with Maven. With PROVIDERS_DIR, the downloads stay in that folder for the next run.
# With RECORD=tests/fixtures/identity-providers, the fixtures are regenerated.
# Usage: run.sh PATH_TO_TIDEGATE
set -eu
tidegate="$(realpath "${1:?usage: run.sh PATH_TO_TIDEGATE}")"
record="${RECORD:+$(realpath "$RECORD")}"
here="$(cd "$(dirname "$0")" && pwd)"
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
trap 'exit 1' INT TERM
mkdir -p "${PROVIDERS_DIR:=$work}"
cd "$PROVIDERS_DIR"

cp "$here/provider.mjs" .
npm install --prefix . --loglevel error --no-audit --no-fund oidc-provider@9.13.3 >/dev/null

keycloak=26.7.3
[ -f keycloak-quarkus-dist-$keycloak.tar.gz ] ||
    mvn -q -B dependency:copy -Dartifact=org.keycloak:keycloak-quarkus-dist:$keycloak:tar.gz -DoutputDirectory=. >&2
mkdir "$work/keycloak"
tar -xzf keycloak-quarkus-dist-$keycloak.tar.gz -C "$work/keycloak" --strip-components 1

python3 -B "$here/check.py" "$tidegate" "$work" "$record"
