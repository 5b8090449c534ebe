#!/bin/sh
# Tries the alerts of contrib/prometheus with Prometheus' own tool, which comes from Debian if it is missing, and
# has it read what the dashboard asks.
set -eu
cd "$(dirname "$0")/../contrib/prometheus"
as_root=$([ "$(id -u)" = 0 ] || echo sudo)
if ! command -v promtool > /dev/null; then
    # Debian would start a server.
    $as_root apt-get update -q && $as_root env RUNLEVEL=1 apt-get install -yq --no-install-recommends prometheus ||
        exec ../../tests/skip.sh alerts "promtool cannot be installed here"
fi
promtool test rules alerts.test.yml
asked=$(mktemp)
trap 'rm -f "$asked"' EXIT
python3 - ../grafana/cronclave.json > "$asked" << 'PY'
import json, sys
panels = json.load(open(sys.argv[1]))["panels"]
asked = [target["expr"].replace("$__rate_interval", "5m") for panel in panels for target in panel["targets"]]
rules = [{"record": f"asked:{number}", "expr": expr} for number, expr in enumerate(asked)]
print(json.dumps({"groups": [{"name": "dashboard", "rules": rules}]}))
PY
promtool check rules "$asked"
