#!/bin/sh
# Builds the lab as a folder of static files: `build.sh FOLDER [PROFILE]`. The profile `lab` gives the smallest
# module, `quick` the shortest build. Installs what is missing: Rust's target, and npm and xz from Debian.
set -eu
mkdir -p "${1:?name the folder for the lab}"
out=$(cd "$1" && pwd)
profile=${2:-lab}
target=wasm32-unknown-unknown
cd "$(dirname "$0")/../.."

[ -d "$(rustc --print target-libdir --target $target)" ] || rustup target add $target
missing=
command -v npm >/dev/null || missing="nodejs npm"
command -v xz >/dev/null || missing="$missing xz-utils"
if [ -n "$missing" ]; then
  command -v apt-get >/dev/null || { echo "lab: install these first: $missing" >&2; exit 1; }
  as_root=$([ "$(id -u)" = 0 ] || echo sudo)
  $as_root apt-get update -q
  # shellcheck disable=SC2086
  $as_root apt-get install -yq --no-install-recommends $missing
fi
(cd sim/lab && npm ci --no-audit --no-fund --silent)

# Without the first option, the linker pads each address to five bytes. The stack is that of a native program.
${CARGO:-cargo} rustc --locked -p cronclave-lab --target $target --profile "$profile" -- \
  -C link-arg=--compress-relocations -C link-arg=-zstack-size=8388608 -C strip=symbols

preset=$([ "$profile" = lab ] && echo 6e || echo 0)
xz --check=crc32 --lzma2="preset=$preset,pb=0" \
  < "${CARGO_TARGET_DIR:-target}/$target/$profile/cronclave_lab.wasm" > "$out/lab.wasm.xz"
cp sim/lab/page/* src/http/ui/static/icon.svg sim/lab/node_modules/xz-decompress/dist/package/xz-decompress.min.js "$out"
cp sim/scenarios/shop.jsonl "$out/sample.jsonl"
echo "lab: built in $1, with a module of $(wc -c < "$out/lab.wasm.xz") bytes"
