#!/bin/sh
# Packs a static binary with its manual pages, completions and unit: DIR/cronclave-ARCH-linux.tar.gz, and its
# symbols as DIR/cronclave-ARCH-linux-symbols.tar.gz. The names have no version, so that the page of the newest
# release has a fixed address for each. `packaging/archive.sh SPLIT FILES DIR`: SPLIT was written by symbols.sh,
# FILES by files.sh.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
split=$(realpath "$1") files=$(realpath "$2") dir=$3
mkdir -p "$dir"
dir=$(realpath "$dir")
case $(od -An -tu1 -j18 -N1 "$split/cronclave" | tr -d ' ') in
    62) arch=x86_64 ;;
    183) arch=aarch64 ;;
    *) echo "archive: $split/cronclave is for a processor that has no release" >&2; exit 1 ;;
esac
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
name=cronclave-$arch-linux
mkdir -p "$work/$name/completions"
install -m 755 "$split/cronclave" "$split/cronclave-rehearse" "$work/$name/"
install -m 644 "$here/../LICENSE" "$here/../CHANGELOG.md" "$here/cronclave.yml" "$here/cronclave.service" \
    "$here/root.conf" "$work/$name/"
cp -r "$files/man" "$work/$name/"
cp "$files/bash" "$files/zsh" "$files/fish" "$work/$name/completions/"
# The same source gives the same bytes.
pack() {
    tar --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$(git -C "$here" log -1 --format=%ct)" \
        -C "$1" -cf - "$2" | gzip -n > "$dir/$3"
}
pack "$work" "$name" "$name.tar.gz"
pack "$split" cronclave.debug "$name-symbols.tar.gz"
