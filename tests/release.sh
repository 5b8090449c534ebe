#!/bin/sh
# Makes the files of a release of a binary that is there, offers them on loopback as the page of releases does,
# and installs from it. `tests/release.sh [BINARY]`; takes seconds.
set -eu
cd "$(dirname "$0")/.."
binary=$(realpath "${1:-target/debug/cronclave}")
work=$(mktemp -d)
server=
finish() {
    [ -z "$server" ] || { kill "$server"; wait "$server" || true; }
    rm -rf "$work"
}
trap finish EXIT
trap 'exit 1' INT TERM
failed() {
    echo "release: $*" >&2
    [ ! -s "$work/said" ] || cat "$work/said" >&2
    exit 1
}

# One version for all.
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml | head -n 1)
for line in "packaging/helm/Chart.yaml:version: $version" "packaging/helm/Chart.yaml:appVersion: $version" \
    "packaging/helm/Chart.yaml:      image: ghcr.io/cronclave/cronclave:$version" \
    "packaging/ansible/defaults/main.yml:cronclave_version: \"$version\""; do
    grep -qxF "${line#*:}" "${line%%:*}" || failed "${line%%:*} lacks the line '${line#*:}'"
done

page=$work/page/download/v$version
packaging/symbols.sh "$binary" "$work/split"
packaging/files.sh "$binary" "$work/files"
packaging/archive.sh "$work/split" "$work/files" "$page"
here=$(cd "$page" && echo cronclave-*-linux.tar.gz)
# No binary of the other processor is here: these stand for it.
for arch in x86_64 aarch64; do
    [ -e "$page/cronclave-$arch-linux.tar.gz" ] || cp "$page/$here" "$page/cronclave-$arch-linux.tar.gz"
done
packaging/release.sh "$page"
mkdir "$work/page/latest"
ln -s "../download/v$version" "$work/page/latest/download"

# The checksums cover all files, and the role is complete.
(cd "$page" && sha256sum -- * | grep -v ' SHA256SUMS$' | diff - SHA256SUMS) || failed "SHA256SUMS is wrong"
mkdir "$work/role" "$work/archive"
tar -xzf "$page/cronclave-ansible-role.tar.gz" -C "$work/role"
diff -r packaging/ansible "$work/role" || failed "the published role differs from packaging/ansible"

# The archive has the files that the formula and the unit name, and its symbols belong to its program.
tar -xzf "$page/$here" -C "$work/archive" --strip-components 1
named=$(sed -n 's/ => .*//; /\.install /p' "$page/cronclave.rb" | grep -o '"[^"]*"' | tr -d '"')
[ -n "$named" ] || failed "the formula installs nothing"
(
    cd "$work/archive"
    for file in $named LICENSE cronclave.service root.conf; do [ -s "$file" ] || failed "the archive lacks $file"; done
    ./cronclave agent --config cronclave.yml --server --bootstrap-expect 1 --bind-addr 127.0.0.1 --print-config > /dev/null ||
        failed "the program does not read the configuration file of the archive"
    tar -xzf "$page/${here%.tar.gz}-symbols.tar.gz"
    id=$(readelf -n cronclave | grep 'Build ID')
    readelf -n cronclave.debug 2> /dev/null | grep -qF "$id" || failed "the symbols belong to another program"
)

# The formula and the list of libraries say what is there.
if grep '@[A-Z0-9_]*@' "$page/cronclave.rb"; then failed "the formula has a placeholder"; fi
for arch in x86_64 aarch64; do
    sum=$(sha256sum "$page/cronclave-$arch-linux.tar.gz" | cut -d ' ' -f 1)
    grep -A 1 "/download/v$version/cronclave-$arch-linux.tar.gz\"" "$page/cronclave.rb" | grep -q "sha256 \"$sum\"" ||
        failed "the formula has no checksum of $arch"
done
python3 - "$page/cronclave-sbom.cdx.json" << 'PY' || failed "the list of libraries is wrong"
import json, sys
parts = {part["name"]: part for part in json.load(open(sys.argv[1]))["components"]}
assert "madsim" not in parts and parts["openraft"]["hashes"] and parts["tokio"]["licenses"], sorted(parts)
PY

: > "$work/port"
python3 -u -m http.server --bind 127.0.0.1 --directory "$work/page" 0 > "$work/port" 2> "$work/log" &
server=$!
until port=$(sed -n 's/.* port \([0-9]*\) .*/\1/p' "$work/port") && [ -n "$port" ]; do sleep 0.1; done
export CRONCLAVE_RELEASES="http://127.0.0.1:$port"
bin=$work/bin/cronclave

# install: what it prints, and whether it succeeded.
install() { sh "$page/install.sh" --dir "$work/bin" "$@" > "$work/said" 2>&1; }
# refuses PART [OPTION ...]: it fails, says PART, and leaves what is installed alone.
refuses() {
    part=$1
    shift
    before=$(cksum "$bin")
    if install "$@"; then failed "it should have refused: $part"; fi
    grep -qF -- "$part" "$work/said" || failed "it does not say: $part"
    [ "$before" = "$(cksum "$bin")" ] || failed "it has changed the program: $part"
}

install || failed "the newest version was not installed"
"$bin" --version | grep -qF "$version" || failed "what was installed does not start"
[ "$(stat -c %a "$bin")" = 755 ] || failed "the program has wrong rights"
"$bin" rehearse sim/scenarios/shop.jsonl --hours 0.1 | grep -q "^7 jobs" || failed "the rehearsal does not start"
rm "$bin-rehearse"
PATH=$work/bin "$bin" rehearse --help 2>&1 | grep -q "nor in PATH" || failed "a missing rehearsal is not named"
install --version "v$version" || failed "a version was not installed by its number"
refuses "v9.9.9/SHA256SUMS" --version 9.9.9
refuses "unknown option --verison" --verison 1
refuses "--version needs a value" --version

# A script that arrives in part does nothing.
head -c "$(($(wc -c < "$page/install.sh") - 12))" "$page/install.sh" > "$work/part.sh"
HOME=$work/home sh "$work/part.sh" > "$work/said" 2>&1 || true
[ ! -e "$work/home" ] || failed "half of the script has installed something"

# Without curl, and on another processor.
mkdir "$work/tools"
for tool in sh uname id mktemp rm wget sha256sum grep tar gzip mkdir cp chmod mv head; do
    if found=$(command -v "$tool"); then ln -s "$found" "$work/tools/$tool"; fi
done
if [ -e "$work/tools/wget" ]; then
    PATH=$work/tools install || failed "it does not install with wget"
else
    tests/skip.sh wget "install.sh is not tried with wget, which is not here"
fi
rm -f "$work/tools/uname"
printf '#!/bin/sh\n[ "$1" = -s ] && echo Linux || echo riscv64\n' > "$work/tools/uname"
chmod +x "$work/tools/uname"
(PATH=$work/tools:$PATH refuses "no binary for riscv64")

# A download that was damaged, or that nobody vouches for.
printf x >> "$page/$here"
refuses "does not have the checksum"
sed -i "/$here/d" "$page/SHA256SUMS"
refuses "does not list $here"
echo "release: the files of $version are complete, and install.sh installs them"
