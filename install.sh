#!/bin/sh
# Installs `cronclave` and `cronclave-rehearse` from a release, after a look at its checksum:
#
#   CRONCLAVE_RELEASES=URL sh install.sh
#
# Options: --version 0.8.0 (default: the newest), --dir DIR (default: /usr/local/bin for root, else ~/.local/bin).
# CRONCLAVE_RELEASES is the address of the releases, for a mirror.
set -eu

fail() {
    echo "install.sh: $*" >&2
    exit 1
}

# fetch ADDRESS FILE
fetch() {
    if command -v curl > /dev/null; then
        curl -fsSL --retry 3 -o "$2" "$1"
    elif command -v wget > /dev/null; then
        wget -q -O "$2" "$1"
    else
        fail "there is neither curl nor wget: install one of them"
    fi || fail "cannot download $1: check the version and the network"
}

# Everything is in functions, so a script that arrives in part does nothing.
main() {
    releases=${CRONCLAVE_RELEASES:-https://github.com/cronclave/cronclave/releases}
    version='' dir=''
    while [ $# -gt 0 ]; do
        case $1 in
            --version | --dir) [ $# -gt 1 ] || fail "$1 needs a value" ;;
            *) fail "unknown option $1: there are --version VERSION and --dir DIR" ;;
        esac
        case $1 in
            --version) version=${2#v} ;;
            --dir) dir=$2 ;;
        esac
        shift 2
    done
    if [ -z "$dir" ]; then
        if [ "$(id -u)" = 0 ]; then dir=/usr/local/bin; else dir=${HOME:?}/.local/bin; fi
    fi
    [ "$(uname -s)" = Linux ] || fail "Cronclave runs on Linux only, and this is $(uname -s)"
    case $(uname -m) in
        x86_64 | amd64) arch=x86_64 ;;
        aarch64 | arm64) arch=aarch64 ;;
        *) fail "there is no binary for $(uname -m): build it with cargo install" ;;
    esac
    command -v sha256sum > /dev/null || fail "there is no sha256sum to check the download with: install coreutils"

    name=cronclave-$arch-linux
    if [ -n "$version" ]; then from=$releases/download/v$version; else from=$releases/latest/download; fi
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    trap 'exit 1' HUP INT TERM
    fetch "$from/SHA256SUMS" "$work/SHA256SUMS"
    fetch "$from/$name.tar.gz" "$work/$name.tar.gz"
    (
        cd "$work"
        grep "  $name.tar.gz\$" SHA256SUMS > sum || fail "SHA256SUMS of $from does not list $name.tar.gz"
        sha256sum -c sum > /dev/null 2>&1 ||
            fail "$from/$name.tar.gz does not have the checksum of SHA256SUMS: nothing was installed, try again"
        tar -xzf "$name.tar.gz"
    )

    mkdir -p "$dir" || fail "cannot create $dir: choose another one with --dir"
    # A rename replaces the program even while it runs.
    for program in cronclave-rehearse cronclave; do
        { cp "$work/$name/$program" "$dir/.$program.new" && chmod 755 "$dir/.$program.new" &&
            mv "$dir/.$program.new" "$dir/$program"; } || fail "cannot write to $dir: choose another one with --dir"
    done
    echo "installed $("$dir/cronclave" --version | head -n 1) as $dir/cronclave"
    case :${PATH:-}: in
        *:"$dir":*) ;;
        *) echo "$dir is not in PATH: add it, or call the program by its path" ;;
    esac
}

main "$@"
