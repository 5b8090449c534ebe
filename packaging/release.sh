#!/bin/sh
# Completes a release: beside the archives and packages in DIR it writes install.sh, the role for Ansible, the
# list of libraries, the formula for Homebrew, and the checksums of all of them. `packaging/release.sh DIR`.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
cd "$1"
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' "$here/../Cargo.toml" | head -n 1)
for arch in x86_64 aarch64; do
    [ -e "cronclave-$arch-linux.tar.gz" ] || { echo "release: there is no binary for $arch in $1" >&2; exit 1; }
done
cp "$here/../install.sh" .
"$here/sbom.py" > cronclave-sbom.cdx.json
tar --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$(git -C "$here" log -1 --format=%ct)" \
    -C "$here/ansible" -cf - . | gzip -9n > cronclave-ansible-role.tar.gz
sum() { sha256sum "cronclave-$1-linux.tar.gz" | cut -d ' ' -f 1; }
sed -e "s/@VERSION@/$version/" -e "s/@X86_64@/$(sum x86_64)/" -e "s/@AARCH64@/$(sum aarch64)/" \
    "$here/homebrew.rb" > cronclave.rb
rm -f SHA256SUMS
sha256sum -- * > ../SHA256SUMS.new
mv ../SHA256SUMS.new SHA256SUMS
