#!/usr/bin/env bash
# Builds the console and the module `tidegate.js` into `dist`, unless that was done with the same sources. Needs node
# and npm; `.ci/setup console` provides them.
set -euo pipefail
cd "$(dirname "$0")"

packages=$(cat package.json package-lock.json | cksum)
if [ "$(cat node_modules/.packages 2>/dev/null)" != "$packages" ]; then
    echo "setup: the console's node packages" >&2
    npm ci --include=dev --loglevel=error --ignore-scripts --no-audit --no-fund >&2
    echo "$packages" > node_modules/.packages
fi

sources() {
    find src ../sdk/typescript/src -type f | LC_ALL=C sort
    printf '%s\n' build.sh index.html package-lock.json tsconfig.json vite.config.ts
}
want=$(sources | xargs cksum | cksum)
[ "$(cat dist/.sources 2>/dev/null)" != "$want" ] || exit 0

echo "setup: building the console (half a minute)" >&2
NODE_ENV=production node_modules/.bin/vite build --logLevel warn
node_modules/.bin/rolldown ../sdk/typescript/src/index.ts --minify --file dist/tidegate.js > /dev/null
gzip -9 -n dist/tidegate.js
echo "$want" > dist/.sources
