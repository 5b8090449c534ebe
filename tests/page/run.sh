#!/bin/sh
# Tries the page of three servers in Chromium. Installs what is missing: the browser and Node.js from
# Debian, what drives the browser from npm. The headless shell needs 40 % less processor time than the whole
# browser. CHROMIUM names another browser of that family. With the name of a file it runs that instead of the tests.
set -eu
cd "$(dirname "$0")"
missing=
command -v npm >/dev/null || missing="nodejs npm"
browser=chromium-headless-shell
[ -n "${CHROMIUM:-}" ] || command -v $browser >/dev/null || missing="$missing $browser"
if [ -n "$missing" ]; then
  as_root=$([ "$(id -u)" = 0 ] || echo sudo)
  $as_root apt-get update -q
  # shellcheck disable=SC2086
  $as_root apt-get install -yq --no-install-recommends $missing
fi
CHROMIUM=${CHROMIUM:-$(command -v $browser)}
export CHROMIUM
npm ci --no-audit --no-fund --silent
[ $# = 0 ] || exec node "$@"
# One after the other: they use the same addresses.
exec node --test --test-concurrency=1 --test-reporter=spec page.test.mjs tasks.test.mjs streams.test.mjs steps.test.mjs \
  editor.test.mjs night.test.mjs teams.test.mjs manual.test.mjs sign-in.test.mjs
