#!/usr/bin/env bash
# Checks types and format, and runs the browser tests against the binary in $TIDEGATE. The arguments go to Playwright.
# Ends with 75 if this machine has no Chromium.
set -euo pipefail
cd "$(dirname "$0")"
node_modules/.bin/tsc --incremental --tsBuildInfoFile node_modules/.cache/tsc.json
node_modules/.bin/prettier --cache --log-level warn --check src tests ./*.ts
# The headless shell takes less CPU time. The benches measure the browser that people use.
CHROMIUM=$({ [ -z "${BENCH:-}" ] && command -v chromium-headless-shell; } || command -v chromium || command -v google-chrome) ||
    { echo "Chromium is not installed" >&2; exit 75; }
CHROMIUM="$CHROMIUM" exec node_modules/.bin/playwright test "$@"
