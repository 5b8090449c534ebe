#!/bin/sh
# Packs BINARY, BINARY-rehearse, and what packaging/files.sh has written to DIR/files, as an rpm in DIR. The same
# source gives the same package. `packaging/rpm.sh BINARY DIR`.
set -eu
source=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "$1") dir=$(realpath "$2")
if ! command -v rpmbuild > /dev/null; then
    exec "$source/../tests/skip.sh" rpm "no RPM is built, since there is no rpmbuild"
fi
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' "$source/../Cargo.toml" | head -n 1)
SOURCE_DATE_EPOCH=$(git -C "$source" log -1 --format=%ct)
export SOURCE_DATE_EPOCH
strip -o "$dir/cronclave" "$binary"
rpmbuild -bb --quiet --define "_topdir $dir/rpm" --define "_rpmdir $dir" --define "of $version" \
    --define "binary $dir/cronclave" --define "rehearse $binary-rehearse" \
    --define "source $source" --define "made $dir/files" \
    --define "day $(LC_ALL=C date -u -d "@$SOURCE_DATE_EPOCH" '+%a %b %d %Y')" \
    --define "_buildhost localhost" --define "use_source_date_epoch_as_buildtime 1" \
    --define "clamp_mtime_to_source_date_epoch 1" "$source/cronclave.spec"
mv "$dir"/*/cronclave-"$version"-1.*.rpm "$dir"
rm -rf "$dir/rpm" "$dir/cronclave" "$dir"/x86_64 "$dir"/aarch64
